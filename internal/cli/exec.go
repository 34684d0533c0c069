package cli

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// stopRunTimeout bounds the cancellation of an interactive run that has not started.
const stopRunTimeout = 5 * time.Second

// consoleFlags are -i and -t.
type consoleFlags struct{ stdin, tty bool }

func (f *consoleFlags) add(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&f.stdin, "interactive", "i", false, "pass standard input to the command")
	cmd.Flags().BoolVarP(&f.tty, "tty", "t", false, "give the command a terminal; use with -i for a shell")
}

func (f *consoleFlags) isSet() bool { return f.stdin || f.tty }

// commandExit is the exit status of a console's command, other than 0. The command has explained it, so nothing is printed.
type commandExit int

// Error implements error.
func (e commandExit) Error() string { return fmt.Sprintf("exit status %d", int(e)) }

// consoleError is a console that has ended without the command's exit status.
type consoleError struct{ problem client.Problem }

// Error implements error.
func (e *consoleError) Error() string { return e.problem.Error() }

// Unwrap gives the error its form for programs.
func (e *consoleError) Unwrap() error { return &e.problem }

func execCommand(a *app) *cobra.Command {
	var flags consoleFlags
	cmd := a.verb("exec GROUP|INSTANCE -- COMMAND [ARG...]", "Run a command inside a running instance",
		"paceline exec -it web -- sh\npaceline exec -i db -- psql < dump.sql\npaceline exec db -- pg_dump > dump.sql", targetAndCommand,
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := a.checkConsole(flags); err != nil {
				return err
			}
			a.warnOfShellSyntax("the command", args[1:])
			instance, err := findExecTarget(ctx, c, args[0])
			if err != nil {
				return err
			}

			return a.withConsole(ctx, flags, func(ctx context.Context, con client.Console) (client.ConsoleExit, error) {
				if instance != "" {
					return c.Exec(ctx, instance, args[1:], con)
				}
				return c.ExecInGroup(ctx, args[0], args[1:], con)
			})
		})
	cmd.Long = `Run a command inside a running instance, with its user, limits, sandbox and environment, and exit with its status.

For a group, a healthy instance is preferred. COMMAND is a program in the instance's artifact or image, or one that
the node allows. It runs without a shell. Without -t, input and output pass unchanged, so they can be redirected.

The command is killed when this program is interrupted, the connection is lost, or the instance stops. It never
sees that as the end of its input. The exit code is 125 if the command could not start or has no exit status.`
	flags.add(cmd)
	return a.live(cmd, groupNames)
}

func targetAndCommand(c *cobra.Command, args []string) error {
	if c.ArgsLenAtDash() != 1 || len(args) < 2 || args[1] == "" {
		return &usageError{text: "expected a group or an instance, then --, then the command", hint: "paceline exec -it web -- sh"}
	}
	return nil
}

// findExecTarget returns the ID of the instance that the user has named, or "" for a group. A name that is shorter
// than a short ID is always a group's: a misspelled one must not run the command in some other group's instance.
func findExecTarget(ctx context.Context, c *client.Client, typed string) (string, error) {
	if len(typed) < shortIDLength {
		return "", nil
	}
	if fsm.ValidName(typed) {
		_, err := c.GetGroup(ctx, typed, strong)
		if client.CodeOf(err) != fsm.NotFound {
			return "", err
		}
	}

	id, err := wholeID(ctx, c, typed)
	if err != nil || (id == typed && fsm.ValidName(typed) && len(id) != instanceIDLength) {
		return "", err
	}
	return id, nil
}

// runWithConsole starts an interactive run and attaches to it.
func (a *app) runWithConsole(ctx context.Context, c *client.Client, group string, req client.RunRequest, flags consoleFlags) error {
	req.Interactive = true
	r, err := c.StartRun(context.WithoutCancel(ctx), group, req) // an interrupt needs the run's id to stop it
	if err != nil {
		return err
	}

	return a.withConsole(ctx, flags, func(ctx context.Context, con client.Console) (client.ConsoleExit, error) {
		var started atomic.Bool
		begin := con.Started
		con.Started = func() error {
			started.Store(true)
			return begin()
		}

		var exit client.ConsoleExit
		err := (&runReader{app: a, c: c, run: r}).awaitPlacement(ctx)
		if err == nil {
			exit, err = c.AttachRun(ctx, r, con)
		}
		if err != nil && !started.Load() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopRunTimeout)
			defer cancel()
			_, _ = c.StopRun(ctx, r.Group, r.ID) // or it fails for want of a client
		}
		return exit, err
	})
}

// checkConsole refuses flags that would damage the input, and warns of input that would be ignored.
func (a *app) checkConsole(flags consoleFlags) error {
	if flags.stdin && flags.tty && terminalFile(a.In) == nil {
		return &usageError{text: "-t needs a terminal as standard input", hint: "to pass a file or a pipe, use -i without -t"}
	}
	if !flags.stdin && isRedirected(a.In) {
		_, _ = fmt.Fprintln(a.Err, "warning: standard input is not passed to the command; add -i to pass it (</dev/null silences this)")
	}
	return nil
}

// withConsole connects a command to this program's input and output, and turns its end into an error with an exit code.
func (a *app) withConsole(ctx context.Context, flags consoleFlags, open func(context.Context, client.Console) (client.ConsoleExit, error)) error {
	local := a.newLocalConsole(ctx, flags)
	defer local.close()

	exit, err := open(local.ctx, local.console)
	local.close()

	if err != nil {
		return explainConsole(err, local.hasStarted())
	}
	if exit.Reason != "" {
		_, _ = printf(a.Err, "paceline: the command was killed: %s\n", exit.Reason)
	}
	if exit.Code != 0 {
		return commandExit(exit.Code)
	}
	return nil
}

// explainConsole leaves a refusal of the API its usual exit code.
func explainConsole(err error, hasStarted bool) error {
	p := problemOf(err)
	if !hasStarted && (p.Status != 0 || p.Code == client.CodeUnreachable) {
		return err
	}

	p.Detail, p.Hint = clean(p.Detail), clean(p.Hint)
	if hasStarted {
		p.Detail = "the console ended without an exit status: " + p.Detail
		p.Hint = "the command is killed, and may have done only part of its work"
	}
	return &consoleError{p}
}
