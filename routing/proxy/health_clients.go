package proxy

import (
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/witness"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// The instances of a service with sticky or hash sessions, or one that routes by shard, hold state: a client that is sent
// elsewhere loses it. So the proxy notes whose requests fail there, and package witness says what that proves. See ADR 124.

const (
	// keyStateLife is how long after its last request a shard key counts as state of its owner.
	keyStateLife = time.Hour
	// failuresReported is how long a client's failure is reported to the diagnosis; longer than that looks back.
	failuresReported = 2 * time.Minute
	// maxPasses bounds the choices that pass over ejected instances. Normally, at least every second one succeeds.
	maxPasses = 32
	// exitTime is how long a process that exits may take to close all its sockets.
	exitTime = 50 * time.Millisecond
)

// stateLifeOf returns how long an instance holds the state of an idle client, or 0 if the service's instances hold none.
func stateLifeOf(s *fsm.Service) time.Duration {
	switch {
	case s.RouteByShard != nil:
		return keyStateLife
	case s.Stickiness.Strategy == fsm.StickyTable || s.Stickiness.Strategy == fsm.StickyHash:
		return s.Stickiness.TTL.Std()
	}
	return 0
}

func (t *target) holdsState() bool { return t.stateLife > 0 }

// Clients returns, by instance, the latest sessions or keys that have used it through this proxy. It leaves out the
// instances that hold no state, and is never nil.
func (p *Proxy) Clients() map[string]witness.Seen {
	now, clients := p.clock.Now(), map[string]witness.Seen{}
	for _, t := range p.plans.targets() {
		if !t.holdsState() {
			continue
		}

		for id, u := range t.all {
			seen := u.witnesses.Read(now, failuresReported, t.stateLife)
			if len(seen.Failed) > 0 && t.shards != nil {
				seen.FailedShard = new(int(u.failedShard.Load()))
			}
			if len(seen.Failed)+len(seen.Served)+len(seen.Begun) > 0 {
				clients[id] = seen
			}
		}
	}
	return clients
}

// witness returns the request's shard key or session, and whether the request has begun that session.
func (k *picker) witness() (c witness.Client, isNew bool) {
	switch s := &k.session; {
	case k.attempts.IsSharded && k.shard.key != "":
		return witness.Named(k.shard.key), false
	case k.attempts.IsSharded:
		return witness.Nobody, false
	case s.known:
		return witness.WithKey(&s.ticket.Session), s.isNew
	case s.id != "":
		return witness.Named(s.id), s.isNew
	}
	return witness.Nobody, false
}

// noteClient records for whom the attempt at k.up has succeeded or failed. status is 0 if it has got no response.
func (k *picker) noteClient(status int, now time.Duration) {
	c, isNew := k.witness()
	hasFailed := status == 0 || status >= http.StatusInternalServerError
	if hasFailed {
		k.up.failedShard.Store(int64(k.shard.tenure.shard))
	}
	k.up.witnesses.Note(c, isNew, hasFailed, now)

	if !hasFailed && k.up.ejection.Spares(c, isNew) { // so it does hold somebody else's state
		k.up.ejection.EndSoon()
	}
}

// isLongPoll reports whether an attempt has timed out while its instance completed other requests. That happens to every
// client of a long poll, and says nothing about the instance.
func (k *picker) isLongPoll(o retry.Outcome, began time.Duration) bool {
	return (o == retry.TimedOut || o == retry.TryTimedOut) && time.Duration(k.up.completedAt.Load()) > began
}

// isTurnedAway reports whether an instance is ejected for this request.
func (k *picker) isTurnedAway(u *upstream) bool {
	return u.ejection.IsOut() && !u.ejection.Spares(k.witness())
}

// passOverEjected returns the balancer's next choice if u is ejected for this request, but in the plan for other sessions.
func (k *picker) passOverEjected(u *upstream) *upstream {
	for range maxPasses {
		if u == nil || !u.ejection.IsPartial() || !k.isTurnedAway(u) {
			break
		}

		switch s := &k.session; {
		case s.isNew && s.id != "" && k.up == nil: // with this id, its second request would go to u
			s.id = s.newID()
			k.ask.Hash = k.hash()
		case !k.exclude(u).HasUntried:
			return u
		}
		k.t.release(u.instance, k.now(), unknownLatency)
		u = k.t.pick(&k.ask, k.t.split.Main())
	}
	return u
}

// mustStay reports whether an error at k.up goes to the client, although the request could be repeated: only that process
// has the session's state, and it still runs. Any other instance would respond as to an unknown session.
func (k *picker) mustStay(o retry.Outcome) bool {
	s := &k.session
	isError := o == retry.BadStatus || o == retry.TryTimedOut || o == retry.Unanswered
	isAtHome := s.cameFrom != process{} && !s.isElsewhere()
	if !isError || !isAtHome || s.use().data() != nil {
		return false
	}

	u := k.t.all[k.up.id]
	switch {
	case !u.is(k.up):
		return false
	case o == retry.Unanswered: // a crash looks the same
		return !u.Draining && k.acceptsConnections(u)
	case u.Draining: // it may be stopping, which only the cluster knows yet
		a, err := s.askCluster()
		return err != nil || a.Instance == u.Instance
	}
	return true
}

// acceptsConnections reports whether an instance still listens a moment after it has closed a connection.
func (k *picker) acceptsConnections(u *upstream) bool {
	ctx, cancel := k.untilShed()
	defer cancel()

	nc, err := u.dial(ctx, k.p.clock, u.addr, k.p.timing.probeConnect)
	if err != nil {
		return false
	}
	defer nc.Close()

	// A process that exits closes its sockets one by one. If the listener is closed later, that resets this connection.
	_ = nc.SetReadDeadline(time.Now().Add(exitTime))
	_, err = nc.Read(make([]byte, 1))
	return isTimeout(err)
}
