package runcmd

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logs"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

// stopRunTimeout bounds the cancellation of an interactive run that has not started.
const stopRunTimeout = 5 * time.Second

// Console says what a command gets from this program.
type Console struct {
	// Stdin and TTY are -i and -t.
	Stdin, TTY bool
	// User and Environment are those of a [client.Console].
	User        string
	Environment map[string]string
}

func (f *Console) add(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&f.Stdin, "interactive", "i", false, "pass standard input to the command")
	cmd.Flags().BoolVarP(&f.TTY, "tty", "t", false, "give the command a terminal; use with -i for a shell")
}

func (f *Console) isSet() bool { return f.Stdin || f.TTY }

// consoleError is a console that has ended without the command's exit status.
type consoleError struct{ problem client.Problem }

// Error implements error.
func (e *consoleError) Error() string { return e.problem.Error() }

// Unwrap gives the error its form for programs.
func (e *consoleError) Unwrap() error { return &e.problem }

// ProgramExitCode returns a code that a script can tell apart from the usual statuses of a command.
func (e *consoleError) ProgramExitCode() int { return exit.NoStatus }

// ExecCommand makes `paceline exec`.
func ExecCommand(env *command.Env) *cobra.Command {
	var flags Console
	cmd := env.Verb("exec GROUP|INSTANCE [-- COMMAND [ARG...]]", "Run a command inside a running instance",
		"paceline exec -it web\npaceline exec -i db -- psql < dump.sql\npaceline exec db -- pg_dump > dump.sql", flags.checkArgs,
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := checkConsole(env, flags); err != nil {
				return err
			}
			if len(args) == 1 {
				args = append(args, "sh")
			}
			spec.WarnOfShellSyntax(env.Out, "the command", args[1:])
			instance, err := findExecTarget(ctx, c, args[0])
			if err != nil {
				return err
			}

			if instance == "" {
				return Exec(ctx, env, c, args[0], args[1:], flags)
			}
			return withConsole(ctx, env, flags, func(ctx context.Context, con client.Console) (client.ConsoleExit, error) {
				return c.Exec(ctx, instance, args[1:], con)
			})
		})
	cmd.Long = `Run a command inside a running instance, with its user, limits, sandbox and environment, and exit with its status.

For a group, a healthy instance is preferred. COMMAND is a program in the instance's artifact or image, or one that
the node allows; --trust-deployers allows all. It runs without a shell, and with -it the default is sh.
Without -t, input and output pass unchanged, so they can be redirected.

The command is killed when this program is interrupted, the connection is lost, or the instance stops. It never
sees that as the end of its input. The exit code is 125 if the command could not start or has no exit status.`
	flags.add(cmd)
	return env.Complete(cmd, command.GroupNames)
}

// Exec runs a command inside an instance of a group, and returns its exit status as an error.
func Exec(ctx context.Context, env *command.Env, c *client.Client, group string, words []string, flags Console) error {
	return withConsole(ctx, env, flags, func(ctx context.Context, con client.Console) (client.ConsoleExit, error) {
		return c.ExecInGroup(ctx, group, words, con)
	})
}

// checkArgs requires a target and a command. Only a terminal gets a shell by default, which would otherwise execute piped data.
func (f *Console) checkArgs(c *cobra.Command, args []string) error {
	wantsShell := f.Stdin && f.TTY && len(args) == 1 && c.ArgsLenAtDash() < 0
	hasCommand := c.ArgsLenAtDash() == 1 && len(args) > 1 && args[1] != ""
	if !wantsShell && !hasCommand {
		return &exit.UsageError{Text: "expected a group or an instance, then --, then the command", Hint: "paceline exec web -- bin/report; for a shell: paceline exec -it web"}
	}
	return nil
}

// findExecTarget returns the ID of the instance that the user has named, or "" for a group. A name that is shorter
// than a short ID is always a group's: a misspelled one must not run the command in some other group's instance.
func findExecTarget(ctx context.Context, c *client.Client, typed string) (string, error) {
	if len(typed) < output.ShortIDLength {
		return "", nil
	}
	if fsm.ValidName(typed) {
		_, err := c.GetGroup(ctx, typed, command.Strong)
		if client.CodeOf(err) != fsm.NotFound {
			return "", err
		}
	}

	id, err := command.WholeID(ctx, c, typed)
	isUnknownGroup := id == typed && fsm.ValidName(typed) && len(id) != output.InstanceIDLength // no instance matches either
	if err != nil || isUnknownGroup {
		return "", err
	}
	return id, nil
}

// RunWithConsole starts an interactive run and attaches to it. It stops the run if attaching fails before the command starts.
func RunWithConsole(ctx context.Context, env *command.Env, c *client.Client, group string, req client.RunRequest, flags Console) error {
	req.Interactive = true
	r, err := c.StartRun(context.WithoutCancel(ctx), group, req) // an interrupt needs the run's id to stop it
	isShell := len(req.Command) > 0 && slices.Contains([]string{"sh", "bash"}, req.Command[0])
	if isShell && client.CodeOf(err) == fsm.Invalid {
		// The run of a process names a program outside its artifact by an absolute path.
		req.Command = slices.Concat([]string{"/bin/" + req.Command[0]}, req.Command[1:])
		r, err = c.StartRun(context.WithoutCancel(ctx), group, req)
	}
	if err != nil {
		return err
	}

	return withConsole(ctx, env, flags, func(ctx context.Context, con client.Console) (client.ConsoleExit, error) {
		var started atomic.Bool
		begin := con.Started
		con.Started = func() error {
			started.Store(true)
			return begin()
		}

		var ended client.ConsoleExit
		err := (&logs.RunReader{Out: env.Out, Client: c, Run: r}).AwaitPlacement(ctx)
		if err == nil {
			ended, err = c.AttachRun(ctx, r, con)
		}
		if err != nil && !started.Load() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopRunTimeout)
			defer cancel()
			_, _ = c.StopRun(ctx, r.Group, r.ID) // otherwise the run would wait for a client, and fail
		}
		return ended, err
	})
}

// checkConsole refuses flags that would damage the input, and warns of input that would be ignored.
func checkConsole(env *command.Env, flags Console) error {
	if flags.Stdin && flags.TTY && terminalFile(env.In.Stdin) == nil {
		return &exit.UsageError{Text: "-t needs a terminal as standard input", Hint: "to pass a file or a pipe, use -i without -t"}
	}
	if !flags.Stdin && isRedirected(env.In.Stdin) {
		env.Out.Notef("warning: standard input is not passed to the command; add -i to pass it (</dev/null silences this)")
	}
	return nil
}

// withConsole connects a command to this program's input and output, and turns its end into an error with an exit code.
func withConsole(ctx context.Context, env *command.Env, flags Console, open func(context.Context, client.Console) (client.ConsoleExit, error)) error {
	local := newLocalConsole(ctx, env, flags)
	defer local.close()

	local.console.User, local.console.Environment = flags.User, flags.Environment
	ended, err := open(local.ctx, local.console)
	local.close() // restores the terminal before anything is printed

	if err != nil {
		return explainConsole(err, local.hasStarted())
	}
	if ended.Reason != "" {
		env.Out.Notef("paceline: the command was killed: %s", ended.Reason)
	}
	if ended.Code != 0 {
		return exit.Status(ended.Code)
	}
	return nil
}

// explainConsole returns the error for a console that has failed. If the API has refused the console, or no node has responded, the
// error keeps its usual exit code. Any other error exits with [exit.NoStatus].
func explainConsole(err error, hasStarted bool) error {
	p := exit.ProblemOf(err)
	if !hasStarted && (p.Status != 0 || p.Code == client.CodeUnreachable) {
		return err
	}

	p.Detail, p.Hint = output.EscapeLines(p.Detail), output.EscapeLines(p.Hint)
	if hasStarted {
		p.Detail = "the console ended without an exit status: " + p.Detail
		p.Hint = "the command is killed, and may have done only part of its work"
	}
	return &consoleError{p}
}
