// Package command has the parts that commands are made of: their environment, the connection to the cluster,
// input and prompts, lists, watching and completion.
package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/input/units"
	"github.com/pacelinehq/paceline/internal/input/yamledit"
)

// Env is what the commands of one run of the program share. A function that only prints takes Out alone.
type Env struct {
	Out     *output.Printer
	In      *Input
	Cluster *Connector
	Getenv  func(string) string
	Version string
	// Resolver looks up host names.
	Resolver Resolver
}

// Resolver is the part of [net.Resolver] that commands use.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// NewEnv returns the environment for the commands of a version of the program.
func NewEnv(stdin io.Reader, out *output.Printer, getenv func(string) string, version string) *Env {
	return &Env{
		Out:      out,
		In:       &Input{Stdin: stdin, Drafts: yamledit.Drafts{}, out: out},
		Cluster:  &Connector{out: out, getenv: getenv, userAgent: "paceline-cli/" + version},
		Getenv:   getenv,
		Version:  version,
		Resolver: net.DefaultResolver,
	}
}

// Noun makes a command such as `paceline group`, which only holds verbs. It shows the first verb's example.
func Noun(name, short string, verbs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: name, Short: short, Args: cobra.ArbitraryArgs, RunE: RunNoun,
		Example: verbs[0].Example,
	}
	c.AddCommand(verbs...)
	return c
}

// RunNoun runs a noun for which cobra has found no verb. It prints the help, or fails if there is an unknown verb.
func RunNoun(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return c.Help()
	}
	err := exit.Usagef("unknown command %q for %q", args[0], c.CommandPath())
	c.SuggestionsMinimumDistance = 2
	if near := c.SuggestionsFor(args[0]); len(near) > 0 {
		err.Hint = "did you mean: " + c.CommandPath() + " " + strings.Join(near, ", ")
	} else {
		err.Hint = "see: " + c.CommandPath() + " --help"
	}
	return err
}

// Exactly is cobra.ExactArgs with an error that names what is missing.
func Exactly(n int) cobra.PositionalArgs {
	return Args(func(c *cobra.Command, args []string) error {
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
var NoArgs = Args(cobra.NoArgs)

// Args wraps a check of arguments, such as cobra.MaximumNArgs(1), so that its error is a usage error.
func Args(f cobra.PositionalArgs) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if err := cmp.Or(checkCompressSyntax(c, args), f(c, args)); err != nil {
			return exit.AsUsage(c, err)
		}
		return nil
	}
}

// Verb makes a command that calls the API. Its action gets a connected client, and a context that ends with Ctrl-C.
func (env *Env) Verb(use, short, example string, args cobra.PositionalArgs, run func(ctx context.Context, c *client.Client, args []string) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Example: Indent(example), Args: args,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := env.Cluster.Connect()
			if err != nil {
				return err
			}
			defer c.Close()
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()

			err = run(ctx, c, args)
			env.Cluster.refreshLogin(ctx, cmd, c)
			return env.Cluster.explainLogin(err)
		},
	}
}

// FirstGiven returns the first of some flags that the user has given, or "".
func FirstGiven(cmd *cobra.Command, flags ...string) string {
	if k := slices.IndexFunc(flags, cmd.Flags().Changed); k >= 0 {
		return flags[k]
	}
	return ""
}

// Indent indents each line of an example, as the help shows it.
func Indent(text string) string { return "  " + strings.ReplaceAll(text, "\n", "\n  ") }

// ParseTime reads the value of a flag such as --since: a time, or a duration before now. "" is the zero time.
func ParseTime(now time.Time, flag, text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if t, isTime := units.ParseTime(text); isTime {
		return t, nil
	}
	for _, layout := range []string{time.DateTime, time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return t, nil
		}
	}
	span, err := units.ParseDuration(text)
	if err != nil || span <= 0 {
		return time.Time{}, exit.Usagef("--%s must be a duration (1h, 7d) or a time (2026-05-01, 2026-05-01T12:00:00Z), not %q", flag, text)
	}
	return now.Add(-span), nil
}

// CheckFormat refuses an unknown value of --output. [Env.Verb] calls it, so only commands without a client need to.
func CheckFormat(out *output.Printer) error {
	if slices.Contains(output.Formats, out.Format) {
		return nil
	}
	return exit.Usagef("--output must be one of %s, not %q", strings.Join(output.Formats, ", "), out.Format)
}

// Showing makes the action of a verb that shows the item which call returns.
func Showing[T any](out *output.Printer, v output.View[T], call func(context.Context, *client.Client, []string) (*T, error)) func(context.Context, *client.Client, []string) error {
	return func(ctx context.Context, c *client.Client, args []string) error {
		item, err := call(ctx, c, args)
		if err != nil {
			return err
		}
		return output.Show(out, v, item)
	}
}

// checkCompressSyntax refuses "--compress gzip". The flag takes no value, so gzip would count as an argument.
func checkCompressSyntax(cmd *cobra.Command, args []string) error {
	isEncoding := func(arg string) bool {
		_, err := os.Stat(arg) // a file of that name is a real argument
		return slices.Contains([]string{"gzip", "zstd", "br"}, arg) && err != nil
	}
	if cmd.Flags().Changed("compress") && len(args) > 1 && slices.ContainsFunc(args[1:], isEncoding) {
		return errors.New("--compress takes no value: each client gets zstd or gzip, as it accepts")
	}
	return nil
}

// WriteFlags are the flags that make a write conditional, or safe to repeat.
type WriteFlags struct {
	flags    *pflag.FlagSet
	Revision uint64
	create   bool
	key      string
}

// Add adds --if-revision and --idempotency-key.
func (w *WriteFlags) Add(c *cobra.Command) {
	c.Flags().Uint64Var(&w.Revision, "if-revision", 0, "fail unless the resource is at this revision")
	w.AddKey(c)
}

// AddKey adds only --idempotency-key.
func (w *WriteFlags) AddKey(c *cobra.Command) {
	w.flags = c.Flags()
	c.Flags().StringVar(&w.key, "idempotency-key", "", "key that makes retries of this command apply only once (valid for 24 hours)")
}

// AddCreate adds --if-revision, --idempotency-key and --create-only.
func (w *WriteFlags) AddCreate(c *cobra.Command) {
	w.Add(c)
	c.Flags().BoolVar(&w.create, "create-only", false, "fail if the resource already exists")
}

// Options returns the options of the request for the flags that were given.
func (w *WriteFlags) Options() []client.Option {
	opts := []client.Option{client.WithIdempotencyKey(w.key)}
	if w.flags.Changed("if-revision") { // also 0, which no resource has, so that the write fails
		opts = append(opts, client.IfRevision(w.Revision))
	}
	if w.create {
		opts = append(opts, client.IfAbsent())
	}
	return opts
}

// DeleteVerb makes "delete NAME" for a resource that is gone once the request returns. done is the sentence
// that reports it, with %s for the name.
func DeleteVerb(env *Env, short, example, done string, remove func(*client.Client, context.Context, string, ...client.Option) error) *cobra.Command {
	var w WriteFlags
	cmd := env.Verb("delete NAME", short, example, Exactly(1), func(ctx context.Context, c *client.Client, args []string) error {
		if err := remove(c, ctx, args[0], w.Options()...); err != nil {
			return err
		}
		return env.Out.Say(done, args[0])
	})
	w.Add(cmd)
	return cmd
}
