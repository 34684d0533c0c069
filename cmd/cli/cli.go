// Package cli is Paceline's command line: the root command, and the table of the commands under it. The commands
// themselves are in the packages below, whose names end in "cmd". They reach a cluster only through package client.
// Package app adds the commands that run a node, such as agent and dev.
//
// DESIGN.md beside this file shows how a command is made.
package cli

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/accesscmd"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/backupcmd"
	"github.com/pacelinehq/paceline/cmd/cli/clustercmd"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/composecmd"
	"github.com/pacelinehq/paceline/cmd/cli/deploycmd"
	"github.com/pacelinehq/paceline/cmd/cli/durablecmd"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
	"github.com/pacelinehq/paceline/cmd/cli/groupcmd"
	"github.com/pacelinehq/paceline/cmd/cli/keyspacecmd"
	"github.com/pacelinehq/paceline/cmd/cli/logcmd"
	"github.com/pacelinehq/paceline/cmd/cli/monitorcmd"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/rolloutcmd"
	"github.com/pacelinehq/paceline/cmd/cli/runcmd"
	"github.com/pacelinehq/paceline/cmd/cli/scalingcmd"
	"github.com/pacelinehq/paceline/cmd/cli/setasidecmd"
	"github.com/pacelinehq/paceline/cmd/cli/templatecmd"
	"github.com/pacelinehq/paceline/cmd/cli/trafficcmd"
	"github.com/pacelinehq/paceline/cmd/cli/volumecmd"
)

// commands are the constructors of the top-level commands by name, by the topics of `paceline help --all`.
var commands = map[string]func(*command.Env) *cobra.Command{
	"deploy": deploycmd.Command,
	"status": monitorcmd.StatusCommand,
	"logs":   logcmd.Command,
	"apply":  filecmd.ApplyCommand,

	"artifact": templatecmd.ArtifactCommand,
	"cron":     runcmd.CronCommand,
	"exec":     runcmd.ExecCommand,
	"group":    groupcmd.Command,
	"instance": groupcmd.InstanceCommand,
	"rollout":  rolloutcmd.Command,
	"run":      runcmd.Command,
	"runs":     runcmd.RunsCommand,
	"secret":   templatecmd.SecretCommand,
	"template": templatecmd.Command,

	"compose": composecmd.Command,
	"convert": filecmd.ConvertCommand,
	"export":  filecmd.ExportCommand,
	"plan":    filecmd.PlanCommand,

	"autoscaler": scalingcmd.AutoscalerCommand,
	"backtest":   scalingcmd.BacktestCommand,
	"cost":       scalingcmd.CostCommand,
	"decision":   scalingcmd.DecisionCommand,
	"history":    scalingcmd.HistoryCommand,
	"metrics":    scalingcmd.MetricsCommand,
	"policy":     scalingcmd.PolicyCommand,
	"pool":       scalingcmd.PoolCommand,

	"certificate": trafficcmd.CertificateCommand,
	"service":     trafficcmd.ServiceCommand,
	"session":     trafficcmd.SessionCommand,

	"backup":    backupcmd.Command,
	"durable":   durablecmd.Command,
	"job":       keyspacecmd.JobCommand,
	"keyspace":  keyspacecmd.Command,
	"kv":        keyspacecmd.KVCommand,
	"set-aside": setasidecmd.Command,
	"shard":     keyspacecmd.ShardCommand,
	"volume":    volumecmd.Command,

	"cluster": clustercmd.Command,
	"node":    clustercmd.NodeCommand,

	"events":   monitorcmd.EventsCommand,
	"health":   monitorcmd.HealthCommand,
	"notifier": monitorcmd.NotifierCommand,
	"top":      monitorcmd.TopCommand,
	"ui":       monitorcmd.UICommand,

	"audit":  accesscmd.AuditCommand,
	"login":  accesscmd.LoginCommand,
	"logout": accesscmd.LogoutCommand,
	"token":  accesscmd.TokenCommand,

	"api":     apiCommand,
	"version": versionCommand,
}

// Options is what the command line runs in.
type Options struct {
	In       io.Reader
	Out, Err io.Writer
	// Env looks up the environment; os.Getenv when nil.
	Env func(string) string
	// Version is shown by `paceline version`.
	Version string
	// Now is the clock that ages are measured against; time.Now when nil.
	Now func() time.Time
	// Args are the arguments that [Run] will get, if they are known. If they begin with the name of a command,
	// [New] makes only that one, which takes a fraction of the time.
	Args []string
	// OmitVerbs leaves out the commands that use the API. A node would keep them in memory for its whole life.
	OmitVerbs bool
	// RunningDevs returns the API addresses of the user's running `paceline dev` processes; nil for none.
	RunningDevs func() []string
	// Resolver looks up host names; that of the system when nil.
	Resolver command.Resolver
	// Everyday shortens the --help of commands, by their paths.
	Everyday map[string]Everyday
}

// New returns the root command with the commands that need only the API. The caller may add others; [Run] executes it.
func New(o Options) *cobra.Command {
	if o.Env == nil {
		o.Env = os.Getenv
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	env := command.NewEnv(o.In, output.New(o.Out, o.Err, o.Env, o.Now), o.Env, o.Version)
	env.Cluster.RunningDevs = o.RunningDevs
	if o.Resolver != nil {
		env.Resolver = o.Resolver
	}

	root := newRoot(env)
	root.SetIn(o.In)
	root.SetOut(o.Out)
	root.SetErr(o.Err)
	if !o.OmitVerbs {
		addVerbs(env, root, o.Args)
	}
	addHelp(root, o.Everyday)
	return root
}

// addVerbs adds the top-level command that the arguments begin with, or else all of them.
func addVerbs(env *command.Env, root *cobra.Command, args []string) {
	if len(args) > 0 && commands[args[0]] != nil {
		root.AddCommand(commands[args[0]](env))
	} else {
		for _, construct := range commands {
			root.AddCommand(construct(env))
		}
	}
	regularize(env, root)
}

// newRoot makes the command `paceline` with the global flags.
func newRoot(env *command.Env) *cobra.Command {
	root := &cobra.Command{
		Use:   "paceline",
		Short: "Run your services on your own servers, with HTTPS, scaling and failover",
		Long: "Paceline runs your services on your own servers, with HTTPS, scaling and failover.\n\n" +
			"Any node can serve a command. List several with --endpoint or PACELINE_ENDPOINTS to fail over\nautomatically when one is down.\n\n" + exit.Help,
		Example:           rootExample,
		SilenceErrors:     true,
		SilenceUsage:      true,
		Args:              cobra.ArbitraryArgs,
		DisableAutoGenTag: true,
	}
	root.SetFlagErrorFunc(flagError)

	showUsage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		command.ShortenBoolFlags(cmd)
		return showUsage(cmd)
	})

	global := root.PersistentFlags()
	env.Cluster.AddFlags(global)
	global.StringVarP(&env.Out.Format, "output", "o", "table", "output format: table, wide, json, yaml, jsonl or name")
	global.BoolVar(&env.Out.NoColor, "no-color", false, "disable colored output [NO_COLOR]")
	command.CompleteWords(root, "output", output.Formats...)
	_ = root.RegisterFlagCompletionFunc("cluster", func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		names, _ := env.Cluster.Logins().Names() // completion prints no errors
		return names, cobra.ShellCompDirectiveNoFileComp
	})

	wantsVersion := root.Flags().Bool("version", false, "print the version of this binary") // cobra's own flag would ignore -o
	root.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) > 0:
			return errUnknownCommand(cmd, args)
		case *wantsVersion:
			return versionCommand(env).RunE(cmd, args)
		}

		env.Cluster.Intend(command.Reads)
		return monitorcmd.StatusOrHelp(env, cmd)
	}
	return root
}

const rootExample = `  paceline new cart
  paceline dev ./cart
  paceline cluster create production root@203.0.113.1 root@203.0.113.2 root@203.0.113.3
  paceline deploy ./cart --host shop.example.com
  paceline status`

// Run executes the root command, prints its error on standard error, and returns the exit code.
func Run(ctx context.Context, root *cobra.Command, args []string) int {
	adaptFlags(root)
	rewritten, isCompose := composecmd.SpellOutFlags(root, args)
	if !isCompose {
		rewritten = await.JoinFlag(args)
	}

	root.SetArgs(rewritten)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return exit.OK
	}
	if status, isSilent := errors.AsType[exit.Status](err); isSilent {
		return int(status)
	}

	exit.ExplainOldNode(cmd, err)
	exit.Report(root.ErrOrStderr(), cmd, args, err)
	return exit.CodeOf(err)
}

// CheckFormat is the PreRunE of a command that calls [Encode]. It refuses an unknown --output before the command has any effect.
func CheckFormat(cmd *cobra.Command, _ []string) error {
	return command.CheckFormat(&output.Printer{Format: cmd.Flag("output").Value.String()})
}

// Encode writes the result of a command that [New] has not made, if --output names a format for programs.
// JSON is on one line.
func Encode(cmd *cobra.Command, result any) (isWritten bool, err error) {
	out := &output.Printer{Format: cmd.Flag("output").Value.String()}
	if !out.ForPrograms() {
		return false, nil
	}
	return true, out.EncodeStreamed(cmd.OutOrStdout(), result)
}
