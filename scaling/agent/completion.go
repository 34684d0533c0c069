package agent

import (
	"context"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// exitPatience is how long after an exit the node must still be up, if the driver cannot confirm exits. Servers also
// exit with status 0 when their machine shuts down.
const exitPatience = 3 * time.Second

// serverAge is how long an instance must have run, with an open port, to count as a server. No exit of a server is final,
// because the engine does not see a signal that was sent on the machine itself.
const serverAge = time.Hour

// settleExit reports an instance that has ended by itself: as completed if its exit is final, and otherwise as failed.
// In any doubt it has failed, and is replaced (ADR 113).
func (w *worker) settleExit(ctx context.Context, st driver.Status, reason string) {
	if !w.mayHaveCompleted() {
		w.settle(ctx, w.endState(), w.withUserNote(reason, st))
		return
	}

	err := w.confirmExit(ctx)
	if ctx.Err() != nil { // the next process of this node finds an exit that it has not seen
		return
	}

	w.hasCompleted = err == nil
	if err != nil {
		w.nodeFault = fsm.KindOf(err) == fsm.Unavailable
		reason += ", which is not final: " + err.Error()
	}
	w.settle(ctx, w.endState(), reason)
}

// mayHaveCompleted reports whether this worker has seen an exit with status 0 that the state would count.
func (w *worker) mayHaveCompleted() bool {
	isClean := w.exit != nil && w.exit.Clean() && !w.nodeFault
	return isClean && w.agent.cfg.Cluster.State().CanComplete(w.rowOrEmpty())
}

// confirmExit takes a few seconds, and returns an error if something else may have caused the instance's exit.
func (w *worker) confirmExit(ctx context.Context) error {
	if row := w.rowOrEmpty(); len(row.ListeningPorts()) > 0 && time.Since(row.LaunchedAt) > serverAge {
		return errors.New("it has run for over an hour and listens on a port, like a server")
	}

	if d, canConfirm := w.driver.(driver.ExitConfirmer); canConfirm {
		if err := d.ConfirmExit(ctx, w.id); err != nil {
			return err
		}
	} else {
		async.Sleep(ctx, exitPatience)
	}

	if n, exists := w.agent.cfg.Cluster.State().Nodes.Get(w.agent.cfg.Node); !exists || n.Stopping {
		return fsm.Errorf(fsm.Unavailable, "node", w.agent.cfg.Node, "is shutting down")
	}
	return nil
}
