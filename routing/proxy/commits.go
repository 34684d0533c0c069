package proxy

import (
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm/affinity"
)

// A session costs a write to the log and a row on every node. Beyond these rates it lives in a provisional cookie until that returns.
const (
	// newRate is how many new sessions a second a node commits at once, and newBurst for how long that may be saved up.
	newRate  = 10
	newBurst = 20 * time.Second
	// ownRate is what each service has beside that, so that another's crawler does not take all.
	ownRate = 1
	// provenRate is for sessions whose cookie has returned, or whose request opens a tunnel.
	provenRate = 500
	// quorumFresh is how long an assignment shows that the cluster has a quorum.
	quorumFresh = time.Second
)

// sessionCommits bounds the writes that clients cause who never return their cookie, such as crawlers.
type sessionCommits struct {
	unproven, proven bucket
	quorumUntil      atomic.Int64
}

// mustDefer reports whether a session is to stay provisional for now. own is its service's bucket. One that needs
// a quorum is deferred only just after another has been committed.
func (c *sessionCommits) mustDefer(now time.Duration, own *bucket, isProven, needsQuorum bool) bool {
	var isWithinRate bool
	if isProven {
		_, isWithinRate = c.proven.take(now, provenRate)
	} else if _, isWithinRate = c.unproven.takeWithin(now, newRate, newBurst); !isWithinRate {
		_, isWithinRate = own.take(now, ownRate)
	}
	return !isWithinRate && (!needsQuorum || int64(now) < c.quorumUntil.Load())
}

// agreed notes that the cluster has assigned a session.
func (c *sessionCommits) agreed(now time.Duration) { c.quorumUntil.Store(int64(now + quorumFresh)) }

func (s *sessionState) mustDefer(isProven bool) bool {
	k := s.k
	return k.p.commits.mustDefer(k.now(), &k.t.newSessions, isProven, k.t.spec.Stickiness.RefuseWithoutQuorum)
}

// committed returns the session's assignment if the node's state is ahead of the cookie. A client
// that keeps sending an old cookie must not cause a write each time.
func (s *sessionState) committed() (affinity.Assignment, bool) {
	row, ok := s.k.p.cfg.Cluster.State().Session(s.k.t.group, s.ticket.Session)
	if !ok || !row.Lives {
		return affinity.Assignment{}, false
	}

	a := row.Assignment()
	isAhead := a.Epoch > s.ticket.Epoch || (a.Epoch == s.ticket.Epoch && s.ticket.Provisional)
	if isAhead {
		s.k.p.cfg.Sessions.Touch(s.k.t.group, s.ticket.Session)
	}
	return a, isAhead
}
