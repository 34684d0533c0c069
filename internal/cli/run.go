package cli

import (
	"cmp"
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
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/input/units"
	"github.com/pacelinehq/paceline/internal/text/termtext"
)

const (
	runPoll = 200 * time.Millisecond // between two looks at a run that prints nothing
	// exitNoStatus is the exit code for a run without a status of its own, as with `docker run`.
	exitNoStatus = 125
)

// runError is a run that has not succeeded.
type runError struct{ run *fsm.Run }

// Error implements error.
func (e runError) Error() string {
	why, _, _ := strings.Cut(e.run.Reason, lastOutput)
	if e.run.State == fsm.RunUnknown {
		return cleanField(fmt.Sprintf("the outcome of %s is unknown: %s", e.run.Title(), why))
	}
	return cleanField(fmt.Sprintf("%s %s: %s", e.run.Title(), e.run.State, why))
}

// Unwrap gives the error its form for programs.
func (e runError) Unwrap() error {
	return &client.Problem{Title: "Run", Code: "run_failed", Detail: e.Error()}
}

func (e runError) exitCode() int { return cmp.Or(*cmp.Or(e.run.ExitCode, new(0)), exitNoStatus) }

func runView(a *app) view[fsm.Run] {
	return view[fsm.Run]{
		name: func(r *fsm.Run) string { return strconv.Itoa(r.ID) },
		columns: []column[fsm.Run]{
			{title: "ID", cell: func(r *fsm.Run) string { return strconv.Itoa(r.ID) }},
			{title: "VERSION", cell: func(r *fsm.Run) string { return r.Release.String() }},
			{title: "COMMAND", cell: func(r *fsm.Run) string { return r.CommandLine() }},
			{title: "STATE", cell: func(r *fsm.Run) string { return string(r.State) }},
			{title: "CRON", cell: func(r *fsm.Run) string { return dash(r.Cron) }},
			{title: "FIRST", wide: true, cell: func(r *fsm.Run) string { return strconv.FormatBool(r.First) }},
			{title: "ANSWER", wide: true, cell: func(r *fsm.Run) string { return dash(string(r.Answer)) }},
			{title: "NODE", cell: func(r *fsm.Run) string { return dash(r.Node) }},
			{title: "AGE", cell: func(r *fsm.Run) string { return a.age(r.CreatedAt) }},
			{title: "BY", cell: func(r *fsm.Run) string { return dash(r.Actor) }},
			{title: "REASON", cell: func(r *fsm.Run) string { return dash(r.Reason) }},
		},
	}
}

func runCommand(a *app) *cobra.Command {
	var req client.RunRequest
	var memory int
	var detach bool
	var console consoleFlags
	cmd := a.verb("run GROUP -- COMMAND [ARG...]", "Run a one-off command with a group's program, settings and secrets",
		"paceline run web -- bin/web migrate\npaceline run web --timeout 4h --detach -- bin/web reindex --all\npaceline run -it web -- bin/manage shell", groupAndCommand,
		func(ctx context.Context, c *client.Client, args []string) error {
			if detach && console.isSet() {
				return &usageError{text: "--detach cannot be combined with -i or -t", hint: "a console ends with its client; omit --detach"}
			}
			if err := a.checkConsole(console); err != nil {
				return err
			}

			req.Command, req.Resources.MemoryMiB = args[1:], int64(memory)
			a.warnOfShellSyntax("the command", req.Command)
			if console.isSet() {
				return a.runWithConsole(ctx, c, args[0], req, console)
			}

			r, err := c.StartRun(context.WithoutCancel(ctx), args[0], req) // an interrupt needs the run's id to stop it
			if err != nil {
				return err
			}
			if detach {
				return showOne(a, a.Out, runView(a), r)
			}
			return a.runToEnd(ctx, &runReader{app: a, c: c, run: r})
		})
	cmd.Long = `Run a command once on one node, print its output, and exit with its status.

COMMAND is a path inside the group's artifact or image, or an absolute path that the nodes allow. It runs without
a shell and is never retried. Ctrl-C stops the command; a second Ctrl-C exits without waiting.
The exit code is 125 if the command could not start or its outcome is unknown.

With -i the command gets standard input, and with -it a terminal. It then keeps no log, and is killed when this
program is interrupted or the connection is lost. See also "paceline exec" and "paceline runs".`
	cmd.Flags().DurationVar((*time.Duration)(&req.Timeout), "timeout", 0, "stop the command after this long (default 1h)")
	cmd.Flags().Float64Var(&req.Resources.CPU, "cpu", 0, "CPU cores of the command, such as 0.5 or 500m (default: those of an instance)")
	units.AcceptCPU(cmd.Flag("cpu"))
	cmd.Flags().IntVar(&memory, "memory", 0, "memory of the command, in MiB or with a unit (default: that of an instance)")
	units.AcceptSize(cmd.Flag("memory"), units.MiB)
	cmd.Flags().IntVar(&req.Version, "version", 0, "template version to run (default: the group's current version)")
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return immediately instead of waiting for the command to finish")
	console.add(cmd)
	return a.live(cmd, groupNames)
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
		return &usageError{text: "expected a group name, then --, then the command", hint: "paceline run web -- bin/web migrate; for earlier runs: paceline runs list web"}
	}
	return nil
}

// runToEnd follows a run, and stops it when the user interrupts.
func (a *app) runToEnd(ctx context.Context, f *runReader) error {
	err := f.read(ctx, true)
	if ctx.Err() != nil {
		again, stop := signal.NotifyContext(context.WithoutCancel(ctx), os.Interrupt, syscall.SIGTERM)
		defer stop()
		_, _ = printf(a.Err, "stopping run %d\n", f.run.ID)
		if _, err = f.c.StopRun(again, f.run.Group, f.run.ID); err == nil {
			err = f.read(again, true)
		}
	}
	if err != nil {
		last := *f.run
		last.State, last.Reason = fsm.RunUnknown, fmt.Sprintf("%s; see: paceline runs list %s", problemOf(err).Detail, last.Group)
		return runError{&last}
	}
	if !a.human() {
		err = showOne(a, a.Out, runView(a), f.run)
	}
	if f.run.State != fsm.RunSucceeded {
		return runError{f.run}
	}
	return err
}

// runReader copies the output of a run. Where standard output has a format for programs, it goes to standard error.
type runReader struct {
	*app
	c      *client.Client
	run    *fsm.Run
	offset int64
	// printedWait is the last reason for waiting that was printed.
	printedWait string
	// records, if set, gets the output instead.
	records *lineWriter
}

// read copies what the run has printed; with follow, until it has ended. It looks at the state
// first, so it has all output of a run that it sees ended.
func (f *runReader) read(ctx context.Context, follow bool) error {
	out := f.logOutput(f.Out)
	switch {
	case f.records != nil:
		out = f.records
	case !f.human():
		out = termtext.NewLogWriter(unguarded(f.Err))
	}
	for {
		r, err := f.c.GetRun(ctx, f.run.Group, f.run.ID, strong)
		if err != nil {
			return err
		}
		f.run = r
		f.printWait(ctx)
		switch err = ignoreNotFound(f.copy(ctx, out)); { // it may not have begun
		case !follow:
			return err
		case r.State.Terminal():
			if err != nil {
				_, _ = printf(f.Err, "-- the output may be incomplete: %s\n", problemOf(err).Detail)
			}
			return nil
		case !async.Sleep(ctx, runPoll):
			return ctx.Err()
		}
	}
}

// copy writes the output that is new.
func (f *runReader) copy(ctx context.Context, out io.Writer) error {
	for f.run.Instance != "" {
		log, err := f.c.RunLogs(ctx, f.run, f.offset, client.Once())
		if err != nil {
			return err
		}
		if log.Offset > f.offset {
			_, _ = printf(f.Err, "-- %d bytes of earlier output were discarded\n", log.Offset-f.offset)
		}
		n, err := io.Copy(out, log)
		_ = log.Close()
		if f.offset = log.Offset; n == 0 || err != nil {
			return err
		}
	}
	return nil
}

// tellRunFirst prints the output of a rollout's runFirst, once, from its start to its end.
func (a *app) tellRunFirst(ctx context.Context, c *client.Client, n *narrator, st client.GroupStatus) {
	rollout := *st.Rollout
	if rollout.Run == 0 || rollout.Run == n.toldRun {
		return
	}
	r, err := c.GetRun(ctx, rollout.Group, rollout.Run, strong)
	if err != nil || r.State.Unclaimed() {
		return
	}
	n.toldRun = r.ID
	if r.State.Terminal() && r.EndedAt.Before(rollout.StartedAt) || r.IsDone() && r.EndedAt.Before(rollout.JudgedFrom) { // old news
		return
	}
	if st.Rollout = &rollout; rollout.State != fsm.RolloutRunning {
		rollout.State = "" // the headline only: the outcome comes after the output
	}
	n.tell(&st)
	n.say("   output of %s on %s:", r.Title(), dash(r.Node))
	_ = (&runReader{app: a, c: c, run: r}).read(ctx, true) // the rollout tells how it has ended
}

func runsCommand(a *app) *cobra.Command {
	stop := a.runVerb("stop", "Stop a run", func(ctx context.Context, c *client.Client, group string, id int) error {
		r, err := c.StopRun(ctx, group, id)
		if err != nil {
			return err
		}
		return showOne(a, a.Out, runView(a), r)
	})
	get := a.runVerb("get", "Show a run", func(ctx context.Context, c *client.Client, group string, id int) error {
		r, err := c.GetRun(ctx, group, id)
		if err != nil {
			return err
		}
		return showOne(a, a.Out, runView(a), r)
	})
	var follow bool
	logs := a.runVerb("logs", "Show a run's logs", func(ctx context.Context, c *client.Client, group string, id int) error {
		reader := &runReader{app: a, c: c, run: &fsm.Run{Group: group, ID: id}}
		if a.forPrograms() {
			reader.records = a.logRecords(a.Out, func() logRecord { return logRecord{Instance: reader.run.Instance} }, false)
			defer reader.records.end()
		}

		if err := reader.read(ctx, follow); ctx.Err() == nil {
			return err
		}
		return nil
	})
	logs.Flags().BoolVarP(&follow, "follow", "f", false, "stream logs until the run finishes")
	return noun("runs", "Manage one-off commands, such as migrations", runsList(a), get, logs, stop,
		runsAnswer(a, fsm.RetryRun, "Retry a migration that is blocking a rollout"),
		runsAnswer(a, fsm.AcceptRun, "Mark a migration that is blocking a rollout as done"))
}

// runVerb makes a verb about one run.
func (a *app) runVerb(verb, short string, do func(ctx context.Context, c *client.Client, group string, id int) error) *cobra.Command {
	return a.live(a.verb(verb+" GROUP ID", short, "paceline runs "+verb+" web 1", exactly(2), func(ctx context.Context, c *client.Client, args []string) error {
		id, err := strconv.Atoi(args[1])
		if err != nil {
			return &usageError{text: fmt.Sprintf("invalid run ID %q", args[1]), hint: fmt.Sprintf("see: paceline runs list %s", args[0])}
		}
		return do(ctx, c, args[0], id)
	}), groupNames, runIDs)
}

func runsList(a *app) *cobra.Command {
	return listByGroup(a, "List the runs of a group, newest first, or of each group", "paceline runs list web\npaceline runs list", runView(a),
		func(r *fsm.Run) string { return r.Group }, (*client.Client).Runs)
}

func runsAnswer(a *app, answer fsm.RunAnswer, short string) *cobra.Command {
	var detach *bool
	cmd := a.runVerb(string(answer), short, func(ctx context.Context, c *client.Client, group string, id int) error {
		var meta client.Meta
		r, err := c.AnswerRun(ctx, group, id, answer, client.Capture(&meta))
		if err != nil {
			return err
		}
		if *detach {
			return showOne(a, a.Out, rolloutView(a), r)
		}
		return a.followRollout(ctx, c, r, meta.Index, fsm.RolloutSucceeded)
	})
	detach = detachFlag(cmd)
	return cmd
}

// runFirstFields are the flags of a template's runFirst.
func runFirstFields(cmd *cobra.Command, f *fields) {
	line := cmd.Flags().String("run-first", "", "command to run once before each new version is launched, such as 'bin/web migrate'; '' removes it")
	f.tie(cmd, "run-first", "runFirst", func(*cobra.Command) (any, error) {
		if strings.ContainsAny(*line, "'\"\\&|;<>$`") {
			return nil, &usageError{text: "--run-first is split on spaces and does not support shell syntax", hint: "put the command in a script, or set runFirst.command to a list in a file"}
		}
		if words := strings.Fields(*line); len(words) > 0 {
			return map[string]any{"command": words}, nil
		}
		return nil, nil
	})
	f.span(cmd, "run-first-timeout", "runFirst.timeout", "stop the --run-first command after this long (default 1h)")
	f.number(cmd, "run-first-cpu", "runFirst.resources.cpu", "CPU cores of the --run-first command (default: those of an instance)")
	f.integer(cmd, "run-first-memory", "runFirst.resources.memoryMiB", "memory of the --run-first command, in MiB or with a unit (default: that of an instance)")
}
