package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/instance/stopgrace"
)

// drainEnd is how a drain, or a step of it, has ended.
type drainEnd struct {
	// exit is set if the instance has exited by itself.
	exit *driver.Status
	// note goes into the reason of an instance that is stopped with requests in flight.
	note string
}

// drain takes an instance from draining to the moment for its stop signal. One that is stopping already was left
// so by an earlier process of this node, which may not have waited for its requests.
func (w *worker) drain(ctx context.Context, exit <-chan driver.Status) drainEnd {
	row := w.rowOrEmpty()
	announced := row.State == fsm.Stopping
	if !announced {
		st, exited := w.awaitGrace(ctx, exit)
		if exited {
			return drainEnd{exit: &st}
		}
	}

	if !announced && ctx.Err() == nil && w.sessions() > 0 { // proxies route them here for as long as it is draining
		w.announceStop(ctx, row.Reason)
		announced = true
	}

	end := w.awaitRequests(ctx, exit)
	if !announced && ctx.Err() == nil && end.exit == nil {
		w.announceStop(ctx, row.Reason)
	}
	return end
}

// awaitRequests waits until no proxy has a request in flight to the instance or can send it one, for up to stop.drain.
func (w *worker) awaitRequests(ctx context.Context, exit <-chan driver.Status) drainEnd {
	g := w.group()
	if w.agent.cfg.Proxies == nil || g == nil || g.Service == nil || w.rowOrEmpty().Address == "" {
		return drainEnd{}
	}

	idle, forget := w.agent.requests.watch(w.id, w.usesVolumes())
	defer forget()

	bound := stopgrace.Drain(w.agent.cfg.Cluster.State(), w.rowOrEmpty(), w.template())
	expired := after(bound)
	for !w.over() {
		select {
		case <-w.wake:
		case <-idle:
			return drainEnd{}
		case <-ctx.Done():
			return drainEnd{}
		case st := <-exit:
			return drainEnd{exit: &st}
		case <-expired:
			w.agent.log.Warn("stopping an instance that may still have requests in flight; raise stop.drain to wait longer",
				"group", g.Name, "instance", w.id, "waited", bound)
			return drainEnd{note: fmt.Sprintf("gave up waiting for requests in flight after %s; ", fsm.Duration(bound))}
		}
	}
	return drainEnd{}
}

// announceStop reports a drained instance as stopping. If it still has sessions, it waits for the
// report to commit: a proxy that meets the closed port asks the cluster where they go.
func (w *worker) announceStop(ctx context.Context, reason string) {
	sessions := w.sessions()
	w.report(fsm.InstanceReport{State: fsm.Stopping, Reason: reason})
	if sessions > 0 {
		w.sleepUpTo(ctx, drainAtLeast, func() bool { return w.rowOrEmpty().State != fsm.Draining })
	}
}

// awaitGrace waits for the instance's grace, in which clients go elsewhere. A group
// with a service has at least the time in which all proxies hear of it. One with
// sticky sessions ends early when the instance has none: whoever it serves then
// has one, also for the time of a WebSocket. An instance with volumes has only its
// grace: its clients have nowhere else to go.
func (w *worker) awaitGrace(ctx context.Context, exit <-chan driver.Status) (driver.Status, bool) {
	grace, early := stopgrace.Of(w.agent.cfg.Cluster.State(), w.rowOrEmpty(), w.template()), time.Duration(-1)
	if g := w.group(); g != nil && g.Service != nil && !w.usesVolumes() {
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
