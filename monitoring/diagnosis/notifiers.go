package diagnosis

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// How long requests must have failed to be reported. Each spans a retry, so one failure is no warning.
const (
	notifierFailingAfter  = 30 * time.Second
	heartbeatFailingAfter = 90 * time.Second
)

func (d *diagnosis) hasFailedFor(status fsm.DeliveryStatus, duration time.Duration) bool {
	return !status.FailingSince.IsZero() && d.Now.Sub(status.FailingSince) >= duration
}

func notifierFailing(d *diagnosis) {
	for name, state := range d.State.NotifierStates.All() {
		if d.hasFailedFor(state.Messages, notifierFailingAfter) {
			d.report(name, state.Messages.FailingSince, "check the receiver and the URL in the secret, then: paceline notifier test "+name,
				"notifier %s cannot deliver messages: %s", name, state.Messages.LastError)
		}
	}
}

func heartbeatFailing(d *diagnosis) {
	for name, state := range d.State.NotifierStates.All() {
		if d.hasFailedFor(state.Heartbeats, heartbeatFailingAfter) {
			d.report(name, state.Heartbeats.FailingSince, "check the watchdog and the URL in the secret, then: paceline notifier test "+name,
				"notifier %s cannot deliver heartbeats: %s", name, state.Heartbeats.LastError)
		}
	}
}

func notifierPaused(d *diagnosis) {
	for name, n := range d.State.Notifiers.All() {
		hint := "resume it: paceline notifier update " + name + " --paused=false"
		switch {
		case !n.Paused:
		case n.ClusterID != d.State.ClusterID():
			d.report(name, time.Time{}, "if this cluster replaces that one, "+hint,
				"notifier %s is paused, because it was restored from a snapshot of cluster %s", name, n.ClusterID)
		default:
			d.report(name, n.UpdatedAt, hint, "notifier %s is paused", name)
		}
	}
}
