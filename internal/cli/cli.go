package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// Limits of the command line.
const (
	maxInput        = 1 << 20  // a file given with -f
	maxTokenFile    = 64 << 10 // the file of PACELINE_TOKEN_FILE
	completionLimit = 200
	completionTime  = 2 * time.Second
	healthTime      = 2 * time.Second
	defaultWait     = "60s"
	oldAnswer       = 5 * time.Second // the age from which an answer comes with a warning
)

// Options is what the command line runs in.
type Options struct {
	In       io.Reader
	Out, Err io.Writer
	// Env looks up the environment; os.Getenv when nil.
	Env func(string) string
	// Version is shown by `paceline version`.
	Version string
	// Now is the time that ages are told against; time.Now when nil.
	Now func() time.Time
	// OmitVerbs leaves out the commands that use the API. A node would keep them in memory for its whole life.
	OmitVerbs bool
}

// app is what all commands of one run share.
type app struct {
	Options
	endpoints []string
	token     string
	timeout   time.Duration
	output    string
	noColor   bool
	warned    *atomic.Bool // of the age of an answer
	reached   *atomic.Bool // a node has accepted a request

	waitsForWatch bool // --wait-watch of the commands that follow a rollout
}

// New returns the root command with every verb that needs only the API. The
// caller may add commands; [Run] executes it.
func New(o Options) *cobra.Command {
	if o.Env == nil {
		o.Env = os.Getenv
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	a := &app{Options: o, warned: new(atomic.Bool), reached: new(atomic.Bool)}
	a.guardStreams()
	root := &cobra.Command{
		Use:   "paceline",
		Short: "Keep groups of instances running and scaled on a fleet of machines",
		Long: "Paceline keeps groups of instances running and scaled on a fleet of machines.\n\n" +
			"Any node can serve a command. List several with --endpoint or PACELINE_ENDPOINTS to fail over\nautomatically when one is down.\n\n" + exitHelp,
		Example:           rootExample,
		SilenceErrors:     true,
		SilenceUsage:      true,
		Args:              cobra.ArbitraryArgs,
		RunE:              a.statusOrHelp,
		DisableAutoGenTag: true,
	}
	root.SetIn(o.In)
	root.SetOut(o.Out)
	root.SetErr(o.Err)
	root.SetFlagErrorFunc(flagError)
	f := root.PersistentFlags()
	f.StringSliceVarP(&a.endpoints, "endpoint", "e", nil, "node address, as host:port or URL (repeatable) [PACELINE_ENDPOINTS]")
	f.StringVar(&a.token, "token", "", "bearer token; prefer a token file [PACELINE_TOKEN, PACELINE_TOKEN_FILE]")
	f.DurationVar(&a.timeout, "timeout", 0,
		fmt.Sprintf("time limit for each request, including retries; if set, also how long to wait for a leader (default %s)", client.DefaultTimeout))
	_ = f.SetAnnotation("timeout", pathOfFlag, []string{"timeout"}) // of a job
	f.StringVarP(&a.output, "output", "o", "table", "output format: table, wide, json, yaml, jsonl or name")
	f.BoolVar(&a.noColor, "no-color", false, "disable colored output [NO_COLOR]")
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(outputs, cobra.ShellCompDirectiveNoFileComp))
	addVersionFlag(a, root)
	if o.OmitVerbs {
		return root
	}

	root.AddCommand(
		statusCommand(a), deployCommand(a), logsCommand(a), templateCommand(a), groupCommand(a), rolloutCommand(a), policyCommand(a), autoscalerCommand(a), instanceCommand(a), serviceCommand(a), sessionCommand(a), keyspaceCommand(a), shardCommand(a), kvCommand(a), jobCommand(a),
		nodeCommand(a), artifactCommand(a), secretCommand(a), tokenCommand(a), auditCommand(a), historyCommand(a), decisionCommand(a), loginCommand(a), logoutCommand(a), uiCommand(a), clusterCommand(a), metricsCommand(a), topCommand(a), applyCommand(a), eventsCommand(a), healthCommand(a), apiCommand(a), versionCommand(a),
	)
	root.AddCommand(backtestCommand(a), costCommand(a), planCommand(a), exportCommand(a), runCommand(a), runsCommand(a), cronCommand(a), notifierCommand(a), certificateCommand(a))
	root.AddCommand(execCommand(a), volumeCommand(a), backupCommand(a), poolCommand(a), convertCommand(a))
	a.regularize(root)
	return root
}

const rootExample = `  paceline dev &
  paceline deploy web ./build/web --route --min 3
  paceline status
  paceline logs web
  paceline apply -f fleet/`

// Run executes the root command and returns the exit code. It tells errors on
// standard error, with their hint.
func Run(ctx context.Context, root *cobra.Command, args []string) int {
	adaptFlags(root)
	root.SetArgs(joinWait(args))
	c, err := root.ExecuteContextC(ctx)
	if err == nil {
		return ExitOK
	}
	if errors.Is(err, errDiffers) {
		return ExitDiffers
	}
	if status, is := errors.AsType[commandExit](err); is {
		return int(status)
	}
	explainOldNode(c, err)
	tell(root.ErrOrStderr(), c, outputOf(args), err)
	return codeOf(err)
}

// client connects to what flags, environment and login say.
func (a *app) client() (*client.Client, error) {
	if err := a.checkOutput(); err != nil {
		return nil, err
	}
	return a.connect()
}

// connect is client for nodes that are named; none stands for those of [app.target].
func (a *app) connect(endpoints ...string) (*client.Client, error) {
	if len(endpoints) > 0 {
		a = &app{Options: a.Options, endpoints: endpoints, token: a.token, timeout: a.timeout, warned: a.warned, reached: a.reached}
	}
	endpoints, token, err := a.target()
	if err != nil {
		return nil, err
	}
	return client.New(client.Config{
		Endpoints: endpoints, Token: token, Timeout: a.timeout, UserAgent: "paceline-cli/" + a.Version, Observe: a.observe,
	})
}

// observe sees the headers of each response.
func (a *app) observe(m client.Meta) {
	a.warnOfAge(m)
	if m.Status < http.StatusBadRequest {
		a.reached.Store(true)
	}
}

// warnOfAge says once when what is shown may no longer be true: the node that
// answers does not hear a leader, or does not keep up.
func (a *app) warnOfAge(m client.Meta) {
	if m.Stale > oldAnswer && a.warned.CompareAndSwap(false, true) {
		_, _ = printf(a.Err, "warning: node %s has not heard from a leader for %s; this output may be stale\n", m.ServedBy, m.Stale.Round(time.Second))
	}
}

// bearer finds the token: flag, environment, file. The token that each instance
// gets gives way to a file that the program has named itself.
func (a *app) bearer() (string, error) {
	if a.token != "" {
		return a.token, nil
	}
	t, path := a.Env("PACELINE_TOKEN"), a.Env("PACELINE_TOKEN_FILE")
	if path == "" || t != "" && !fsm.IsInstanceToken(t) {
		return t, nil
	}

	b, err := textfile.ReadKeyFile(path, maxTokenFile)
	if err != nil {
		return "", usagef("cannot read PACELINE_TOKEN_FILE: %v", err)
	}
	token := strings.TrimSpace(string(b))
	if strings.ContainsAny(token, " \t\r\n:") {
		return "", usagef("PACELINE_TOKEN_FILE %s must contain a single token and nothing else; role:token lines belong in a node's --token-file", path)
	}
	return token, nil
}

// noun makes the command that the verbs of a resource stand under.
func noun(name, short string, verbs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: name, Short: short, Args: cobra.ArbitraryArgs, RunE: nounOnly,
		Example: verbs[0].Example,
	}
	c.AddCommand(verbs...)
	return c
}

// nounOnly answers a noun without a verb by its help, and one with a verb
// that it does not have by an error.
func nounOnly(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return c.Help()
	}
	err := usagef("unknown command %q for %q", args[0], c.CommandPath())
	c.SuggestionsMinimumDistance = 2
	if near := c.SuggestionsFor(args[0]); len(near) > 0 {
		err.hint = "did you mean: " + c.CommandPath() + " " + strings.Join(near, ", ")
	} else {
		err.hint = "see: " + c.CommandPath() + " --help"
	}
	return err
}

// exactly is cobra.ExactArgs with an error that names what is missing.
func exactly(n int) cobra.PositionalArgs {
	return checked(func(c *cobra.Command, args []string) error {
		names := strings.Fields(c.Use)[1:]
		switch {
		case len(args) < n:
			return fmt.Errorf("missing argument: %s", strings.Join(names[min(len(args), len(names)):], " "))
		case len(args) > n:
			return fmt.Errorf("unexpected argument %q", args[n])
		}
		return nil
	})
}

// NoArgs is cobra.NoArgs with the error of a usage mistake.
var NoArgs = checked(cobra.NoArgs)

func checked(f cobra.PositionalArgs) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if err := cmp.Or(checkCompressSyntax(c, args), f(c, args)); err != nil {
			return usage(c, err)
		}
		return nil
	}
}

// verb makes a command that needs the client.
func (a *app) verb(use, short, example string, args cobra.PositionalArgs, run func(ctx context.Context, c *client.Client, args []string) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Example: indent(example), Args: args,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.client()
			if err != nil {
				return err
			}
			defer c.Close()
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()

			err = run(ctx, c, args)
			a.refreshLogin(ctx, cmd, c)
			return a.explainLogin(err)
		},
	}
}

func indent(text string) string { return "  " + strings.ReplaceAll(text, "\n", "\n  ") }
