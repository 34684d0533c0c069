package agent

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// announceStop reports a drained instance as stopping. If it still has sessions, it waits for the
// report to commit: a proxy that meets the closed port asks the cluster where they go.
func (w *worker) announceStop(ctx context.Context, reason string) {
	sessions := w.sessions()
	w.report(fsm.InstanceReport{State: fsm.Stopping, Reason: reason})
	if sessions > 0 {
		w.sleepUpTo(ctx, drainAtLeast, func() bool { return w.rowOrEmpty().State != fsm.Draining })
	}
}

// drain waits for the template's grace, in which clients go elsewhere. A group
// with a service has at least the time in which all proxies hear of it. One with
// sticky sessions ends early when the instance has none: whoever it serves then
// has one, also for the time of a WebSocket.
func (w *worker) drain(ctx context.Context, exit <-chan driver.Status) (driver.Status, bool) {
	grace, early := w.template().StopOrDefault().Grace.Std(), time.Duration(-1)
	if g := w.group(); g != nil && g.Service != nil {
		grace = max(grace, drainAtLeast)
		if g.Service.Stickiness.Strategy == fsm.StickyTable {
			early = drainAtLeast
		}
	}
	timer, look := after(grace), after(early)
	for {
		select {
		case <-look:
			if w.sessions() == 0 {
				return driver.Status{}, false
			}
			look = after(drainLook)
		case <-ctx.Done():
			return driver.Status{}, false
		case st := <-exit:
			return st, true
		case <-timer:
			return driver.Status{}, false
		case <-w.wake:
			if row := w.row(); row == nil || row.State != fsm.Draining {
				return driver.Status{}, false
			}
		}
	}
}

// group is that of the instance; nil when it is gone.
func (w *worker) group() *fsm.Group {
	g, _ := w.agent.cfg.Cluster.State().Groups.Get(w.rowOrEmpty().Group)
	return g
}

// sessions is how many sessions live on the instance.
func (w *worker) sessions() (n int) {
	row := w.row()
	if row == nil {
		return 0
	}
	for _, slot := range w.agent.cfg.Cluster.State().SessionStats(row.Group).Slots {
		if slot.Instance == w.id {
			n += slot.Sessions
		}
	}
	return n
}
