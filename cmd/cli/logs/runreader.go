package logs

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/text/termtext"
)

// reasonForWaiting returns the reason why a pending run waits for a volume, or "".
func reasonForWaiting(ctx context.Context, c *client.Client, r *fsm.Run) string {
	if r.State != fsm.RunPending {
		return ""
	}

	for _, v := range command.VolumesOf(ctx, c, r.Group) {
		switch {
		case !v.Attached:
		case v.NodeDown:
			return fmt.Sprintf("volume %s is on node %s, which is down", v.Title(), v.Node)
		case v.Move != nil && (v.Move.Phase == fsm.MoveWaiting || v.Move.Phase == fsm.MoveFrozen):
			return fmt.Sprintf("volume %s is moving to node %s", v.Title(), v.Move.To)
		}
	}
	return ""
}

// printWait prints what the run is waiting for, unless it has just done so.
func (f *RunReader) printWait(ctx context.Context) {
	why := reasonForWaiting(ctx, f.Client, f.Run)
	if why == "" || why == f.printedWait {
		return
	}

	f.printedWait = why
	f.Out.Notef("waiting: %s", why)
}

// AwaitPlacement returns when the run has a node or has ended.
func (f *RunReader) AwaitPlacement(ctx context.Context) error {
	for {
		r, err := f.Client.GetRun(ctx, f.Run.Group, f.Run.ID, command.Strong)
		if err != nil || r.State != fsm.RunPending {
			return err
		}

		f.Run = r
		f.printWait(ctx)
		async.Sleep(ctx, runPoll) // after an interrupt, the next request fails
	}
}

// runPoll is the pause between two reads of a run that prints nothing.
const runPoll = 200 * time.Millisecond

// RunReader copies the output of a run. Where standard output has a format for programs, it goes to standard error.
type RunReader struct {
	Out    *output.Printer
	Client *client.Client
	Run    *fsm.Run
	// Unmasked asks for the exact output, which may be data such as a dump. See [client.Unmasked].
	Unmasked bool

	offset int64
	// printedWait is the last reason for waiting that was printed.
	printedWait string
	// records, if set, gets the output instead.
	records *lineWriter
}

// PrintRun prints a run's output for `runs logs`. Unlike [RunReader.Read] alone, it gives programs records on standard output.
func PrintRun(ctx context.Context, out *output.Printer, c *client.Client, run *fsm.Run, follow bool) error {
	reader := &RunReader{Out: out, Client: c, Run: run}
	if out.ForPrograms() {
		reader.records = logRecords(out, out.Stdout, func() logRecord { return logRecord{Instance: reader.Run.Instance} }, false)
		defer reader.records.end()
	}
	if err := reader.Read(ctx, follow); ctx.Err() == nil {
		return err
	}
	return nil
}

// Read prints the run's output so far, or with follow until the run has ended. It reads the run's state before its log, so that it
// misses no output of a run that has ended.
func (f *RunReader) Read(ctx context.Context, follow bool) error {
	out := logOutput(f.Out, f.Out.Stdout)
	switch {
	case f.records != nil:
		out = f.records
	case !f.Out.ForPeople():
		out = termtext.NewLogWriter(output.Unescaped(f.Out.Stderr))
	}
	for {
		r, err := f.Client.GetRun(ctx, f.Run.Group, f.Run.ID, command.Strong)
		if err != nil {
			return err
		}
		f.Run = r
		f.printWait(ctx)
		err = command.IgnoreNotFound(f.copy(ctx, out)) // a run that has not started has no log
		switch {
		case !follow:
			return err
		case r.State.Terminal():
			if err != nil {
				f.Out.Notef("-- the output may be incomplete: %s", exit.ProblemOf(err).Detail)
			}
			return nil
		case !async.Sleep(ctx, runPoll):
			return ctx.Err()
		}
	}
}

// copy writes the output that is new.
func (f *RunReader) copy(ctx context.Context, out io.Writer) error {
	opts := []client.Option{client.Once()}
	if f.Unmasked {
		opts = append(opts, client.Unmasked())
	}

	for f.Run.Instance != "" {
		log, err := f.Client.RunLogs(ctx, f.Run, f.offset, opts...)
		if err != nil {
			return err
		}
		if log.Offset > f.offset {
			f.Out.Notef("-- %d bytes of earlier output were discarded", log.Offset-f.offset)
		}
		n, err := io.Copy(out, log)
		_ = log.Close()
		f.offset = log.Offset
		if n == 0 || err != nil {
			return err
		}
	}
	return nil
}
