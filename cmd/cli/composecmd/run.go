package composecmd

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/mattn/go-shellwords"
	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/runcmd"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

// runTimeout is the longest that the cluster allows, because Docker Compose has no limit.
const runTimeout = fsm.Duration(24 * time.Hour)

var errDetachedVariables = &exit.UsageError{
	Text: "-e cannot be combined with -d: a detached run is stored where every viewer can read it",
	Hint: "omit -d, set environment in the file, or begin the command with env NAME=VALUE if the value is no secret",
}

// consoleFlags are the flags that run and exec share. Input and a terminal are on by default.
type consoleFlags struct {
	hasStdin, wantsTTY, noTTY bool
	user                      string
	variables                 []string
}

// add also ends the command's flags at the service's name, so that later ones belong to the user's command.
func (f *consoleFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.SetInterspersed(false)
	flags.BoolVarP(&f.hasStdin, "interactive", "i", true, "pass standard input to the command")
	flags.BoolVarP(&f.noTTY, "no-tty", "T", false, "give the command no terminal; it gets one only if input and output are terminals")
	flags.StringVarP(&f.user, "user", "u", "", "run as this `user`: a name or a UID, with an optional :GROUP; root needs nodes that allow it")
	flags.StringArrayVarP(&f.variables, "env", "e", nil, "set a variable, as `NAME=VALUE`, or NAME for its value in your shell or .env (repeatable)")

	flags.BoolVar(&f.noTTY, "no-TTY", false, "the same as --no-tty")
	flags.BoolVarP(&f.wantsTTY, "tty", "t", true, "the default")
	_ = flags.MarkHidden("no-TTY")
	_ = flags.MarkHidden("tty")
}

// check refuses the -e of other commands, which is short for --endpoint.
func (f consoleFlags) check() error {
	for _, text := range f.variables {
		_, _, err := net.SplitHostPort(text)
		isEndpoint := err == nil || strings.Contains(text, "://")
		if isEndpoint && !strings.Contains(text, "=") {
			return exit.Usagef("-e sets a variable here, as in Docker Compose").WithHint("to name a node, use --endpoint")
		}
	}
	return nil
}

// console returns what the command gets, except for its user. files may be nil.
func (f consoleFlags) console(env *command.Env, files *compose.Project) runcmd.Console {
	isTerminal := env.In.CanPrompt() && output.IsTerminal(env.Out.Stdout)
	return runcmd.Console{Stdin: f.hasStdin, TTY: f.wantsTTY && !f.noTTY && isTerminal, Environment: VariablesOf(f.variables, env.Getenv, files)}
}

// VariablesOf returns the variables of -e. As in Docker Compose, a name without a value has that of the shell or of the env files.
func VariablesOf(flags []string, getenv func(string) string, files *compose.Project) map[string]string {
	variables := map[string]string{}
	for _, text := range flags {
		name, value, isSet := strings.Cut(text, "=")
		if !isSet {
			value = getenv(name)
			isSet = value != ""
		}
		if !isSet && files != nil {
			value, isSet = files.Variable(name)
		}
		if isSet {
			variables[name] = value
		}
	}
	return variables
}

// commandOf returns the arguments after the service's name, without a leading "--".
func commandOf(args []string) []string {
	if len(args) > 1 && args[1] == "--" {
		return args[2:]
	}
	return args[1:]
}

func (v *verbs) exec() *cobra.Command {
	var flags consoleFlags
	hasCommand := func(_ *cobra.Command, args []string) error {
		if len(args) == 0 || len(commandOf(args)) == 0 {
			return &exit.UsageError{Text: "expected a service, and then the command", Hint: "paceline compose exec web sh"}
		}
		return nil
	}

	cmd := v.Verb("exec SERVICE [--] COMMAND [ARG...]", "Run a command inside a running container of a service",
		"paceline compose exec web sh\npaceline compose exec -T db psql -U shop < dump.sql", hasCommand,
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := flags.check(); err != nil {
				return err
			}
			p, err := v.open(ctx, c)
			if err != nil {
				return err
			}
			if err := p.checkNames(args[:1]); err != nil {
				return err
			}
			members, err := p.chooseCreated(args[:1])
			if err != nil {
				return err
			}

			if compose.IsStopped(members[0].Group) {
				return fsm.Errorf(fsm.Conflict, "service", args[0], "is stopped").WithHint("start it: paceline compose start %s", args[0])
			}
			if members[0].hasCompleted || !compose.HasSize(members[0].Group) {
				return fsm.Errorf(fsm.Conflict, "service", args[0], "has no container that keeps running").WithHint("use a new container: paceline compose run --rm %s COMMAND", args[0])
			}

			console := flags.console(v.Env, p.files)
			console.User = flags.user
			return runcmd.Exec(ctx, v.Env, c, members[0].Name, commandOf(args), console)
		})
	flags.add(cmd)
	return v.completeServices(cmd)
}

func (v *verbs) run() *cobra.Command {
	var up upFlags
	var flags consoleFlags
	var isDetached bool
	var cmd *cobra.Command
	hasService := func(_ *cobra.Command, args []string) error {
		if len(args) == 0 {
			return &exit.UsageError{Text: "expected a service", Hint: "paceline compose run --rm web bin/migrate"}
		}
		return nil
	}

	cmd = v.Verb("run SERVICE [--] [COMMAND] [ARG...]", "Run a one-off command in a new container of a service",
		"paceline compose run --rm web bin/migrate\npaceline compose run --rm --no-deps --entrypoint sh web", hasService,
		func(ctx context.Context, c *client.Client, args []string) error {
			req, err := runRequest(cmd, commandOf(args))
			if err != nil {
				return err
			}
			if err := flags.check(); err != nil {
				return err
			}
			if isDetached && len(flags.variables) > 0 {
				return errDetachedVariables
			}

			req.User = flags.user // it decides the run's node, so it cannot wait for the console

			up.selection.Services, up.selection.IsForRun, up.apply.IsQuiet = args[:1], true, true
			p, _, err := v.bringUp(ctx, c, up)
			if err != nil {
				return err
			}
			members, err := p.chooseCreated(args[:1])
			if err != nil {
				return err
			}
			template, err := c.GetTemplate(ctx, members[0].Template, command.Strong)
			if err != nil {
				return err
			}

			req.Version = template.Version
			if isDetached {
				return runcmd.StartDetached(ctx, v.Out, c, members[0].Name, req)
			}
			return runcmd.RunWithConsole(ctx, v.Env, c, members[0].Name, req, flags.console(v.Env, p.files))
		})
	cmd.Long = cmd.Short + `, and exit with its status.

It starts the services that this one depends on, as up does. The container has the image and settings
that the files have now, and the service's volumes. The service itself is neither started nor changed.
COMMAND replaces the service's command and follows its entry point. It may run for 24 hours.`

	up.add(cmd)
	flags.add(cmd)
	cmd.Flags().Bool("rm", false, "has no effect: the container is always removed")
	cmd.Flags().BoolVarP(&isDetached, "detach", "d", false, "return immediately, and keep the output for paceline runs logs")
	cmd.Flags().String("entrypoint", "", "`command` that replaces the entry point")
	return v.completeServices(cmd)
}

// runRequest returns the run of a command line, which follows the service's entry point or that of --entrypoint.
func runRequest(cmd *cobra.Command, words []string) (client.RunRequest, error) {
	if !cmd.Flags().Changed("entrypoint") {
		return client.RunRequest{OwnCommand: true, Args: words, Timeout: runTimeout}, nil
	}

	entrypoint, err := shellwords.Parse(cmd.Flag("entrypoint").Value.String())
	if err != nil {
		return client.RunRequest{}, exit.Usagef("--entrypoint is not a command: %v", err)
	}
	if len(entrypoint)+len(words) == 0 {
		return client.RunRequest{}, exit.Usagef("an empty --entrypoint needs a command after the service")
	}
	return client.RunRequest{Command: slices.Concat(entrypoint, words), Timeout: runTimeout}, nil
}
