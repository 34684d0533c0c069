package cli

import (
	"context"
	"fmt"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// runWait says what a run that has no node yet is waiting for, or "".
func runWait(ctx context.Context, c *client.Client, r *fsm.Run) string {
	if r.State != fsm.RunPending {
		return ""
	}

	for _, v := range volumesOf(ctx, c, r.Group) {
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
func (f *runReader) printWait(ctx context.Context) {
	why := runWait(ctx, f.c, f.run)
	if why == "" || why == f.printedWait {
		return
	}

	f.printedWait = why
	_, _ = printf(f.Err, "waiting: %s\n", why)
}

// awaitPlacement returns when the run has a node or has ended.
func (f *runReader) awaitPlacement(ctx context.Context) error {
	for {
		r, err := f.c.GetRun(ctx, f.run.Group, f.run.ID, strong)
		if err != nil || r.State != fsm.RunPending {
			return err
		}

		f.run = r
		f.printWait(ctx)
		async.Sleep(ctx, runPoll) // after an interrupt, the next request fails
	}
}
