package scheduler

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// Work that waits for a version, or for its key to be resumed, is held: it stays in its position, and the search passes it.
// So it costs no write, and one bookmark for each index however much of it there is (ADR 150).

// heldWork has a group's bookmarks of such work.
type heldWork struct {
	bookmarks bookmarks
	// until is when it is searched again at the latest. That also renews its report.
	until time.Time
}

// hold notes work that stays in its position.
func (h *heldWork) hold(job Job, f *durablekeys.Failure, now time.Time) {
	until := now.Add(f.RetryIn)
	if len(h.bookmarks) == 0 {
		h.bookmarks, h.until = bookmarks{}, until
	}
	if until.Before(h.until) {
		h.until = until
	}
	h.bookmarks.add(bookmark{job.Shard, job.Position})
}

// holds reports whether a job's work is held, and counts it then. The caller has the lock.
func (s *Scheduler) holds(g *group, job Job) bool {
	if job.Kind.Holds == nil {
		return false
	}

	f := job.Kind.Holds(job)
	if f != nil {
		s.record(g, job, Result{Failure: f, IsHeld: true}, 0)
	}
	return f != nil
}

// releaseHeld has a group's held work searched again if its time has come, or if another version may get it. The caller has the lock.
func (s *Scheduler) releaseHeld(name string, g *group, newest *shares) {
	if len(g.held.bookmarks) == 0 {
		return
	}

	isUnchanged := g.shares.hasSameOwners(newest) && releaseIn(g.shares.state, name) == releaseIn(newest.state, name)
	if isUnchanged && s.cluster.Now().Before(g.held.until) {
		return
	}
	for _, b := range g.held.bookmarks {
		s.agenda.add(name, b)
	}
	g.held = heldWork{}
}

// releaseIn returns the release that a group launches, which counts for its keys without an owner.
func releaseIn(st *fsm.State, name string) fsm.Release {
	if g, exists := st.Groups.Get(name); exists {
		return g.Release()
	}
	return fsm.Release{}
}
