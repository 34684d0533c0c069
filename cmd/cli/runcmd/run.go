// Package runcmd has the commands run, runs, cron and exec.
package runcmd

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/follow"
	"github.com/pacelinehq/paceline/cmd/cli/logs"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/units"
)

// runError is a run that has not succeeded.
type runError struct{ run *fsm.Run }

// Error implements error.
func (e runError) Error() string {
	why, _, _ := strings.Cut(e.run.Reason, fsm.OutputMarker)
	if e.run.State == fsm.RunUnknown {
		return output.EscapeField(fmt.Sprintf("the outcome of %s is unknown: %s", e.run.Title(), why))
	}
	return output.EscapeField(fmt.Sprintf("%s %s: %s", e.run.Title(), e.run.State, why))
}

// Unwrap gives the error its form for programs.
func (e runError) Unwrap() error {
	return &client.Problem{Title: "Run", Code: "run_failed", Detail: e.Error()}
}

// ProgramExitCode passes on the status of the run's command, if it has failed with one.
func (e runError) ProgramExitCode() int {
	if e.run.ExitCode == nil || *e.run.ExitCode == 0 {
		return exit.NoStatus
	}
	return *e.run.ExitCode
}

func runView(out *output.Printer) output.View[fsm.Run] {
	return output.NewView([]output.Column[fsm.Run]{
		{Title: "ID", Cell: func(r *fsm.Run) string { return strconv.Itoa(r.ID) }},
		{Title: "VERSION", Cell: func(r *fsm.Run) string { return r.Release.String() }},
		{Title: "COMMAND", Cell: func(r *fsm.Run) string { return r.CommandLine() }},
		{Title: "STATE", Cell: func(r *fsm.Run) string { return string(r.State) }},
		{Title: "CRON", Cell: func(r *fsm.Run) string { return output.Dash(r.Cron) }},
		{Title: "FIRST", Wide: true, Cell: func(r *fsm.Run) string { return strconv.FormatBool(r.First) }},
		{Title: "ANSWER", Wide: true, Cell: func(r *fsm.Run) string { return output.Dash(string(r.Answer)) }},
		{Title: "NODE", Cell: func(r *fsm.Run) string { return output.Dash(r.Node) }},
		{Title: "AGE", Cell: func(r *fsm.Run) string { return out.Age(r.CreatedAt) }},
		{Title: "BY", Cell: func(r *fsm.Run) string { return output.Dash(r.Actor) }},
		{Title: "REASON", Cell: func(r *fsm.Run) string { return output.Dash(r.Reason) }},
	})
}

// Command makes `paceline run`.
func Command(env *command.Env) *cobra.Command {
	var req client.RunRequest
	var memory int
	var detach bool
	var console Console
	cmd := env.Verb("run GROUP -- COMMAND [ARG...]", "Run a one-off command with a group's program, settings and secrets",
		"paceline run web -- bin/web migrate\npaceline run web --timeout 4h --detach -- bin/web reindex --all\npaceline run -it web -- bin/manage shell", groupAndCommand,
		func(ctx context.Context, c *client.Client, args []string) error {
			if detach && console.isSet() {
				return &exit.UsageError{Text: "--detach cannot be combined with -i or -t", Hint: "a console ends with its client; omit --detach"}
			}
			if err := checkConsole(env, console); err != nil {
				return err
			}

			req.Command, req.Resources.MemoryMiB = args[1:], int64(memory)
			spec.WarnOfShellSyntax(env.Out, "the command", req.Command)
			if console.isSet() {
				return RunWithConsole(ctx, env, c, args[0], req, console)
			}
			if detach {
				return StartDetached(ctx, env.Out, c, args[0], req)
			}

			r, err := c.StartRun(context.WithoutCancel(ctx), args[0], req) // an interrupt needs the run's id to stop it
			if err != nil {
				return err
			}
			return runToEnd(ctx, env.Out, &logs.RunReader{Out: env.Out, Client: c, Run: r, Unmasked: true})
		})
	cmd.Long = `Run a command once on one node, print its output, and exit with its status.

COMMAND is a path inside the group's artifact or image, or an absolute path that the nodes allow. It runs without
a shell and is never retried. Ctrl-C stops the command; a second Ctrl-C exits without waiting.
The exit code is 125 if the command could not start or its outcome is unknown.
The output is exact, whereas "paceline runs logs" shows * in place of secrets and tokens.

With -i the command gets standard input, and with -it a terminal. It then keeps no log, and is killed when this
program is interrupted or the connection is lost. On nodes with --trust-deployers, it may be sh or any
absolute path. See also "paceline exec" and "paceline runs".`
	cmd.Flags().DurationVar((*time.Duration)(&req.Timeout), "timeout", 0, "stop the command after this long (default 1h)")
	cmd.Flags().Float64Var(&req.Resources.CPU, "cpu", 0, "CPU cores of the command, such as 0.5 or 500m (default: those of an instance)")
	units.AcceptCPU(cmd.Flag("cpu"))
	cmd.Flags().IntVar(&memory, "memory", 0, "memory of the command, in MiB or with a unit (default: that of an instance)")
	units.AcceptSize(cmd.Flag("memory"), units.MiB)
	cmd.Flags().IntVar(&req.Version, "version", 0, "template version to run (default: the group's current version)")
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return immediately instead of waiting for the command to finish")
	console.add(cmd)
	return env.Complete(cmd, command.GroupNames)
}

// StartDetached starts a run, and shows it.
func StartDetached(ctx context.Context, out *output.Printer, c *client.Client, group string, req client.RunRequest) error {
	r, err := c.StartRun(context.WithoutCancel(ctx), group, req) // after an interrupt, the user still needs the run's id
	if err != nil {
		return err
	}
	return output.Show(out, runView(out), r)
}

// isRedirected reports whether the input is a pipe or a file with content. It reads nothing: that could
// block, or take the lines of a shell loop around the command.
func isRedirected(in io.Reader) bool {
	file, isFile := in.(*os.File)
	if !isFile {
		return false
	}

	info, err := file.Stat()
	if err != nil {
		return false
	}
	return info.Mode()&os.ModeNamedPipe != 0 || (info.Mode().IsRegular() && info.Size() > 0)
}

func groupAndCommand(c *cobra.Command, args []string) error {
	if c.ArgsLenAtDash() != 1 || len(args) < 2 {
		return &exit.UsageError{Text: "expected a group name, then --, then the command", Hint: "paceline run web -- bin/web migrate; for earlier runs: paceline runs list web"}
	}
	return nil
}

// runToEnd prints a run's output until it ends, and returns an error unless it has succeeded. After an interrupt, it stops the run
// and keeps printing until a second interrupt.
func runToEnd(ctx context.Context, out *output.Printer, f *logs.RunReader) error {
	err := f.Read(ctx, true)
	if ctx.Err() != nil {
		untilSecondSignal, stop := signal.NotifyContext(context.WithoutCancel(ctx), os.Interrupt, syscall.SIGTERM)
		defer stop()
		out.Notef("stopping run %d", f.Run.ID)
		_, err = f.Client.StopRun(untilSecondSignal, f.Run.Group, f.Run.ID)
		if err == nil {
			err = f.Read(untilSecondSignal, true)
		}
	}
	if err != nil {
		last := *f.Run
		last.State, last.Reason = fsm.RunUnknown, fmt.Sprintf("%s; see: paceline runs list %s", exit.ProblemOf(err).Detail, last.Group)
		return runError{&last}
	}
	if !out.ForPeople() {
		err = output.Show(out, runView(out), f.Run)
	}
	if f.Run.State != fsm.RunSucceeded {
		return runError{f.Run}
	}
	return err
}

// RunsCommand makes `paceline runs`.
func RunsCommand(env *command.Env) *cobra.Command {
	stop := runVerb(env, "stop", "Stop a run", func(ctx context.Context, c *client.Client, group string, id int) error {
		r, err := c.StopRun(ctx, group, id)
		if err != nil {
			return err
		}
		return output.Show(env.Out, runView(env.Out), r)
	})
	get := runVerb(env, "get", "Show a run", func(ctx context.Context, c *client.Client, group string, id int) error {
		r, err := c.GetRun(ctx, group, id)
		if err != nil {
			return err
		}
		return output.Show(env.Out, runView(env.Out), r)
	})
	var follows bool
	showLogs := runVerb(env, "logs", "Show a run's logs", func(ctx context.Context, c *client.Client, group string, id int) error {
		return logs.PrintRun(ctx, env.Out, c, &fsm.Run{Group: group, ID: id}, follows)
	})
	showLogs.Flags().BoolVarP(&follows, "follow", "f", false, "stream logs until the run finishes")
	return command.Noun("runs", "Manage one-off commands, such as migrations", runsList(env), get, showLogs, stop,
		runsAnswer(env, fsm.RetryRun, "Retry a migration that is blocking a rollout"),
		runsAnswer(env, fsm.AcceptRun, "Mark a migration that is blocking a rollout as done"))
}

// runVerb makes a verb about one run.
func runVerb(env *command.Env, verb, short string, do func(ctx context.Context, c *client.Client, group string, id int) error) *cobra.Command {
	return env.Complete(env.Verb(verb+" GROUP ID", short, "paceline runs "+verb+" web 1", command.Exactly(2), func(ctx context.Context, c *client.Client, args []string) error {
		id, err := strconv.Atoi(args[1])
		if err != nil {
			return &exit.UsageError{Text: fmt.Sprintf("invalid run ID %q", args[1]), Hint: fmt.Sprintf("see: paceline runs list %s", args[0])}
		}
		return do(ctx, c, args[0], id)
	}), command.GroupNames, runIDs)
}

func runsList(env *command.Env) *cobra.Command {
	return command.ListByGroup(env, "List the runs of a group, newest first, or of each group", "paceline runs list web\npaceline runs list", runView(env.Out),
		func(r *fsm.Run) string { return r.Group }, (*client.Client).Runs)
}

// runsAnswer makes the verb retry or accept, which decides about a migration that blocks a rollout, and follows the rollout.
func runsAnswer(env *command.Env, answer fsm.RunAnswer, short string) *cobra.Command {
	var detach *bool
	cmd := runVerb(env, string(answer), short, func(ctx context.Context, c *client.Client, group string, id int) error {
		var meta client.Meta
		r, err := c.AnswerRun(ctx, group, id, answer, client.Capture(&meta))
		if err != nil {
			return err
		}
		if *detach {
			return output.Show(env.Out, follow.RolloutView(env.Out), r)
		}
		return follow.Follower{Out: env.Out, Client: c}.Follow(ctx, r, meta.Index, fsm.RolloutSucceeded)
	})
	detach = follow.DetachFlag(cmd)
	return cmd
}

var runIDs = command.NamesWithin((*client.Client).Runs, func(r *fsm.Run) string { return strconv.Itoa(r.ID) })
