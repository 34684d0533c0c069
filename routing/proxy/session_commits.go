package proxy

import (
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/throttle"
)

// A session costs a write to the log and a row on every node. Beyond these rates it lives in a provisional cookie until that returns.
const (
	// newRate is how many new sessions a second a node commits at once, and newBurst for how long that may be saved up.
	newRate  = 10
	newBurst = 20 * time.Second
	// ownRate is what each service has beside that, so that another's crawler does not take all.
	ownRate = 1
	// upgradeRate is for further new sessions that ask for a tunnel, which may be their only request.
	upgradeRate = 20
	// returnRate is for sessions whose cookie has returned.
	returnRate = 500
	// quorumFresh is how long an assignment shows that the cluster has a quorum.
	quorumFresh = time.Second
)

// sessionCommits bounds the writes that clients cause who never return their cookie, such as crawlers.
type sessionCommits struct {
	fresh, upgrades, returns throttle.Bucket
	quorumUntil              atomic.Int64
}

// mayDefer reports whether the cluster may be left out. A session that needs a quorum is deferred only just after another has been committed.
func (c *sessionCommits) mayDefer(now time.Duration, needsQuorum bool) bool {
	return !needsQuorum || int64(now) < c.quorumUntil.Load()
}

// admitsNew counts a new session, and reports whether it is within a rate. own is its service's bucket.
func (c *sessionCommits) admitsNew(now time.Duration, own *throttle.Bucket, isUpgrade bool) bool {
	_, ok := c.fresh.TakeWithin(now, newRate, newBurst)
	if !ok {
		_, ok = own.Take(now, ownRate)
	}
	if !ok && isUpgrade {
		_, ok = c.upgrades.Take(now, upgradeRate)
	}
	return ok
}

// agreed notes that the cluster has assigned a session.
func (c *sessionCommits) agreed(now time.Duration) { c.quorumUntil.Store(int64(now + quorumFresh)) }

// defersNew reports whether a new session is to be provisional.
func (s *sessionState) defersNew() bool {
	k, now := s.k, s.k.now()
	isWorthAWrite := !isThrowaway(k.req, &k.t.cookie) || s.expired != nil // the write shows whether that session has ended
	isAdmitted := isWorthAWrite && k.p.commits.admitsNew(now, &k.t.newSessions, len(header.UpgradeOf(k.req)) > 0)
	return !isAdmitted && k.p.commits.mayDefer(now, k.t.spec.Stickiness.RefuseWithoutQuorum)
}

// recall returns the assignment that the node's state has for a cookie, and whether to use it: if it is ahead of the
// cookie, or too many ask the cluster. A client that keeps sending an old cookie must not cause a write each time.
// Without an assignment, a provisional session beyond the rate is deferred again.
func (s *sessionState) recall() (affinity.Assignment, bool) {
	k, now := s.k, s.k.now()
	row, ok := k.p.cfg.Cluster.State().Session(k.t.group, s.ticket.Session)
	a, lives := row.Assignment(), ok && row.Lives
	isAhead := a.Epoch > s.ticket.Epoch || (a.Epoch == s.ticket.Epoch && s.ticket.Provisional)

	if !lives || !isAhead {
		_, isAdmitted := k.p.commits.returns.Take(now, returnRate)
		if isAdmitted {
			return a, false
		}
	}
	if lives {
		return a, true
	}

	s.deferred = s.deferred || (s.ticket.Provisional && k.p.commits.mayDefer(now, k.t.spec.Stickiness.RefuseWithoutQuorum))
	return a, false
}
