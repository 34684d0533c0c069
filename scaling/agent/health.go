package agent

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// firstCheck is when a new instance is checked first; until it is healthy for
// the first time the waits double up to the template's interval, so that an
// instance that starts fast is known to be healthy soon.
const firstCheck = 50 * time.Millisecond

// urgentInterval is the longest of those waits for an instance with volumes, whose group is down until it is healthy.
const urgentInterval = 250 * time.Millisecond

// overtimeInterval is the longest wait between the checks of an instance that passes them when its grace ends, but
// has not passed rise of them yet.
const overtimeInterval = time.Second

// tracker turns the answers of checks into a health.
//
//	        rise good answers                 fall bad answers
//	unknown ─────────────────► healthy ─────────────────────────► unhealthy
//	                              ▲           rise good answers        │
//	                              └────────────────────────────────────┘
//
// An instance that was never healthy stays unknown: it is starting, and how
// long it may do so is the grace's matter.
type tracker struct {
	health     fsm.Health
	rise, fall int
	good, bad  int
}

// observe takes one answer.
func (t *tracker) observe(ok bool) {
	if ok {
		t.good, t.bad = t.good+1, 0
	} else {
		t.good, t.bad = 0, t.bad+1
	}
	switch {
	case t.health != fsm.Healthy && t.good >= t.rise:
		t.health = fsm.Healthy
	case t.health == fsm.Healthy && t.bad >= t.fall:
		t.health = fsm.Unhealthy
	}
}

// edge is a change of health that others see, and the error that made it.
type edge struct {
	health fsm.Health
	err    error
	// held is how long a flapping instance has to be healthy; 0 for one that
	// does not flap.
	held time.Duration
	// isWaived says that the instance counts as healthy although its check fails with err.
	isWaived bool
}

// checker checks one instance.
type checker struct {
	id    string
	log   *checkLog
	spec  fsm.HealthCheck
	track tracker
	damp  damper
	// urgent says that no other instance serves until this one is healthy.
	urgent bool
	// isOfImage says that the check was written for Docker.
	isOfImage bool
	// timing, unless it is nil, decides when a new instance is checked.
	timing *dockerTiming
	// mayWaive, unless it is nil, reports whether the instance may outlive its grace.
	mayWaive func() bool
	// isPortTaken, unless it is nil, reports whether another program listens on the instance's port.
	isPortTaken func() bool
	// overtime is how long checks that time out extend the grace.
	overtime time.Duration
	overload *overload
	// inconclusiveSince is the time of the first of the present inconclusive checks; zero after any other.
	inconclusiveSince time.Time
	// pauses delay checks, and count towards neither the grace nor the ttl.
	pauses pauses
	// probe asks the instance once; nil for one that sends heartbeats.
	probe probeFunc
	// beats takes heartbeats: nil for a good one. done ends with the checker.
	beats chan error
	done  chan struct{}
	edges chan edge
	// lastError is that of the newest failed check; nil for none.
	lastError atomic.Pointer[error]
	// failed holds a token once lastError has been set anew.
	failed chan struct{}
	// expired is closed when the instance has not become healthy within its grace.
	expired chan struct{}
	// lostPort holds a token once isPortTaken has voided a check.
	lostPort chan struct{}
}

// newChecker goes on from what the row says.
func newChecker(spec fsm.HealthCheck, row *fsm.Instance, log *checkLog, probe probeFunc) *checker {
	health := row.Health
	if row.IsWaived() { // its next pass must be an edge
		health = fsm.Unhealthy
	}

	return &checker{
		id: row.ID, log: log, spec: spec, probe: probe, overload: &overload{}, edges: make(chan edge),
		beats: make(chan error), done: make(chan struct{}),
		failed: make(chan struct{}, 1), expired: make(chan struct{}), lostPort: make(chan struct{}, 1),
		track: tracker{health: health, rise: spec.Rise, fall: spec.Fall},
		damp:  newDamper(health, row.HealthReason == fsm.HealthFlapping, spec.Interval.Std()),
	}
}

// run checks until ctx ends or the grace expires.
func (c *checker) run(ctx context.Context) {
	defer close(c.done)
	defer c.overload.wg.Wait()
	if c.spec.Type == fsm.CheckTTL {
		c.listen(ctx)
		return
	}

	if c.track.health == fsm.Unknown && !c.awaitHealth(ctx) {
		return
	}
	for async.Sleep(ctx, jitter(c.spec.Interval.Std())) {
		c.checkOnce(ctx)
	}
}

// awaitHealth checks a new instance until it is healthy or waived, and reports whether it became so. Only a failed check
// that began at the end of the grace, or later, expires it: the instance gets the whole grace, whatever the interval.
func (c *checker) awaitHealth(ctx context.Context) bool {
	interval := c.spec.Interval.Std()
	first := firstCheck
	switch {
	case c.isOfImage:
		interval = min(interval, imageStartInterval)
		first = interval
	case c.urgent:
		interval = min(interval, urgentInterval)
	}

	deadline := c.pauses.now(ctx).Add(c.spec.Grace.Std())
	isOvertime, isFirst := false, true

	backoff := async.Backoff{First: min(first, interval), Max: interval}
	for wait := backoff.First; c.track.health == fsm.Unknown; wait = backoff.Next(wait) {
		pause := jitter(wait)
		if c.timing != nil {
			pause = c.timing.wait(time.Now(), c.spec.Interval.Std(), isFirst)
		}
		pause, isFirst = min(pause, c.pauses.until(ctx, deadline)), false
		if isOvertime {
			pause = min(interval, overtimeInterval)
		}
		if !async.Sleep(ctx, max(pause, 0)) {
			return false
		}

		isOvertime = c.pauses.until(ctx, deadline) <= 0
		v, timedOut := c.checkOnce(ctx)
		if ctx.Err() != nil {
			return false
		}

		mayBeSlow := timedOut && c.pauses.until(ctx, deadline.Add(c.overtime)) > 0
		switch {
		case !isOvertime || v != failed || mayBeSlow:
		case c.mayWaive != nil && c.mayWaive():
			c.waiveGrace(ctx)
		default:
			close(c.expired)
			return false
		}
	}
	return true
}

// checkOnce runs a check and records its result.
func (c *checker) checkOnce(ctx context.Context) (v verdict, timedOut bool) {
	_, release := c.pauses.prevent(ctx)
	r := c.probe.within(ctx, c.spec.Timeout.Std())
	release()
	if ctx.Err() != nil {
		return inconclusive, false
	}
	return c.take(ctx, r), r.timedOut
}

// listen takes heartbeats, and each ttl without one as a failed check. The
// first ttl begins now: what was sent while the node was away is not missed.
func (c *checker) listen(ctx context.Context) {
	ttl := c.spec.TTL.Std()
	timer := time.NewTimer(ttl)
	defer timer.Stop()

	lastBeat := c.pauses.now(ctx)
	graceEnd := lastBeat.Add(c.spec.Grace.Std())
	grace := after(c.spec.Grace.Std())
	for {
		if c.track.health != fsm.Unknown {
			grace = nil
		}

		var err error
		select {
		case err = <-c.beats:
		case <-timer.C:
			left := c.pauses.until(ctx, lastBeat.Add(ttl))
			if left > 0 {
				timer.Reset(left)
				continue
			}
			err = missedHeartbeat(c.spec.TTL, -left)
		case <-grace:
			if left := c.pauses.until(ctx, graceEnd); left > 0 {
				grace = after(left)
				continue
			}
			close(c.expired)
			return
		case <-ctx.Done():
			return
		}

		lastBeat = c.pauses.now(ctx)
		if ctx.Err() != nil {
			return
		}
		timer.Reset(ttl)
		c.take(ctx, result{err: err})
	}
}

// beat hands over a heartbeat, and reports whether it was taken.
func (c *checker) beat(ctx context.Context, err error) bool {
	select {
	case c.beats <- err:
		return true
	case <-c.done:
	case <-ctx.Done():
	}
	return false
}

// take draws the conclusions from one result.
func (c *checker) take(ctx context.Context, r result) verdict {
	if r.err == nil && c.isPortTaken != nil && c.isPortTaken() {
		c.log.add(c.id, r.took, r.status, errPortTaken, "")
		notify(c.lostPort)
		return inconclusive // the worker ends the instance
	}

	v := c.judge(ctx, r)
	output, err := splitOutput(r.err) // the error goes into replicated reasons
	if err != nil && v == passed {
		c.log.add(c.id, r.took, r.status, fmt.Errorf("%w; not counted, because the instance is working off its requests", err), output)
		err = nil
	} else {
		c.log.add(c.id, r.took, r.status, err, output)
	}

	if err != nil && r.timedOut {
		err = timeoutError{err}
	}
	if v == failed || (v == inconclusive && c.track.health == fsm.Unknown) {
		c.lastError.Store(&err)
		notify(c.failed)
	}
	if v != inconclusive {
		c.observe(ctx, err)
	}
	return v
}

// observe counts a check that has passed, or failed with an error, and announces a change of health.
func (c *checker) observe(ctx context.Context, err error) {
	c.track.observe(err == nil)
	if !c.damp.see(time.Now(), c.track.health) {
		return
	}
	e := edge{health: c.damp.shown, err: err}
	if c.damp.held {
		e.held = c.damp.hold
	}
	select {
	case c.edges <- e:
	case <-ctx.Done():
	}
}

// jitter spreads the checks of many instances that began together.
func jitter(d time.Duration) time.Duration {
	return d - d/10 + rand.N(d/5+1)
}

// reportHealth carries the state running as well: a change of health that
// comes late must not touch an instance that drains already.
func (w *worker) reportHealth(c *checker, e edge) {
	r := fsm.InstanceReport{State: fsm.Running, Health: e.health, Reason: healthReason(c.spec, e), HealthReason: timeoutReason(e.err)}
	if e.held > 0 {
		r.HealthReason = fsm.HealthFlapping
	}
	if e.isWaived {
		r.HealthReason = fsm.HealthWaived
	}
	w.flapping(e.held > 0)
	w.agent.met.edge(e)
	w.report(r)
}

// timeoutReason is the health reason for the error of a check, or "".
func timeoutReason(err error) string {
	if _, timedOut := errors.AsType[timeoutError](err); !timedOut {
		return ""
	}
	return fsm.HealthTimeout
}

// flapping keeps the agent's count of the instances that are held. Only the
// worker calls it.
func (w *worker) flapping(now bool) {
	switch {
	case now && !w.flaps:
		w.agent.met.flapping.Inc()
	case !now && w.flaps:
		w.agent.met.flapping.Dec()
	}
	w.flaps = now
}
