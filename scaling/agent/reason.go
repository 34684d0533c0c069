package agent

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// reasonBackoff is the pause after a write of a failing instance's reason. A new instance begins with a pause: most are
// healthy by its end, and cost no write.
var reasonBackoff = async.Backoff{First: 5 * time.Second, Max: time.Minute}

// reasonUpdates keeps the reason of an instance that fails its checks current. Reasons are replicated, so one is
// written only when it differs from the last, and never during a pause. Only the worker's goroutine uses it.
type reasonUpdates struct {
	checker *checker
	// health and reason are those that were reported last.
	health fsm.Health
	reason string
	// paused fires at the end of a pause, and is nil outside of one. pause is the length of the next.
	paused <-chan time.Time
	pause  time.Duration
}

func newReasonUpdates(c *checker, row *fsm.Instance) *reasonUpdates {
	return &reasonUpdates{checker: c, health: row.Health, reason: row.Reason, paused: after(reasonBackoff.First), pause: reasonBackoff.First}
}

// failures yields once if checks have failed since it last did. It blocks during a pause.
func (u *reasonUpdates) failures() <-chan struct{} {
	if u.paused != nil {
		return nil
	}
	return u.checker.failed
}

// changed notes a change of health, which is reported with its own reason.
func (u *reasonUpdates) changed(e edge) {
	u.health = e.health
	u.reason = clip(healthReason(u.checker.spec, e), maxReason)
	u.paused = after(reasonBackoff.First)
	u.pause = reasonBackoff.First
}

// updateReason reports the latest failure, if the instance is not healthy and its row shows another.
func (w *worker) updateReason(u *reasonUpdates) {
	err := *u.checker.lastError.Load()

	var reason string
	switch {
	case u.health == fsm.Unknown:
		reason = w.withListeners("not healthy since it started: "+err.Error(), u.checker.spec)
	case u.health == fsm.Healthy, w.flaps:
		return
	default:
		reason = healthReason(u.checker.spec, edge{err: err})
	}

	reason = clip(reason, maxReason)
	if reason == u.reason {
		return
	}

	r := fsm.InstanceReport{State: fsm.Running, Reason: reason}
	if u.health == fsm.Unhealthy {
		r.Health, r.HealthReason = fsm.Unhealthy, timeoutReason(err)
	}
	w.report(r)
	u.reason = reason
	u.paused = after(u.pause)
	u.pause = reasonBackoff.Next(u.pause)
}

// healthReason explains a change of health.
func healthReason(spec fsm.HealthCheck, e edge) string {
	reason := "health check passed"
	switch {
	case e.err != nil && e.isWaived:
		reason = "health check waived: " + e.err.Error()
	case e.err != nil && spec.Fall == 1:
		reason = "health check failed: " + e.err.Error()
	case e.err != nil:
		reason = fmt.Sprintf("%d consecutive health checks failed: %s", spec.Fall, e.err.Error())
	}

	if e.held > 0 {
		return fmt.Sprintf("flapping: considered healthy again after %s without a failure; %s", fsm.Duration(e.held), reason)
	}
	return reason
}

// neverHealthy explains the end of an instance whose grace has expired.
func neverHealthy(c *checker) string {
	text := fmt.Sprintf("did not become healthy within %s", c.spec.Grace)
	if err := c.lastError.Load(); err != nil {
		text += ": " + (*err).Error()
	}
	return text
}
