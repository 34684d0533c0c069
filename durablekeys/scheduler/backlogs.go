package scheduler

import "time"

// This file has the rotation of keys at the lanes, for the tasks that wait in the store (ADR 151). A key with a backlog has
// one bookmark in its own lane. The keys that have not had a job yet share the bookmarks of their owner's lane.

// maxBacklogs is how many lanes with bookmarks a group may have before further keys wait until one of them has drained.
const maxBacklogs = 1000

// claim is that of a lane with bookmarks to its owner's next job.
type claim struct {
	lane lane
	// jobs is 0 for a lane that keys share, because its next key has none.
	jobs int
	// isHeldBack says that the lane could add to too many backlogs.
	isHeldBack bool
	since      time.Time
}

// isBefore is [place.isBefore] for lanes.
func (c claim) isBefore(other claim) bool {
	switch {
	case c.jobs != other.jobs:
		return c.jobs < other.jobs
	case c.isHeldBack != other.isHeldBack:
		return other.isHeldBack
	}
	return c.since.Before(other.since)
}

// nextTaskLanes returns, for each owner that can take a task's job, the claim that comes first.
func (g *group) nextTaskLanes() (byOwner map[string]claim) {
	for l := range g.postponed {
		if !l.isTask || g.isFull(l.ofOwner()) || g.isFull(l) {
			continue
		}
		if byOwner == nil {
			byOwner = map[string]claim{}
		}

		c := g.claimOf(l)
		if first, exists := byOwner[l.owner]; !exists || c.isBefore(first) {
			byOwner[l.owner] = c
		}
	}
	return byOwner
}

// claimOf returns the claim of a lane. It has waited since its first task was due, or since its key's last job has ended.
func (g *group) claimOf(l lane) claim {
	first, _ := g.postponed[l].first(func(bookmark) bool { return true })
	c := claim{lane: l, since: first.position.Time()}
	if !l.isOfKeysTasks() {
		c.isHeldBack = len(g.postponed) > maxBacklogs
		return c
	}

	c.jobs = g.jobsByLane[l]
	if served := g.servedAt[l]; served.After(c.since) {
		c.since = served
	}
	return c
}

// wouldPass reports whether a task would pass the tasks that wait in one of its lanes. from is the lane whose search has found
// it; nil for none. Only a key's own search takes its backlog, and new tasks line up behind all bookmarks.
func (g *group) wouldPass(l lane, from *lane) bool {
	if !l.isTask || g.postponed[l] == nil {
		return false
	}
	return from == nil || (l.isOfKeysTasks() && l != *from)
}

// noteBacklog gives a key its own bookmark when its task leaves a shared lane, in which its other tasks may be far behind.
func (g *group) noteBacklog(job *runningJob, from *lane) {
	if job.HasOtherTasks && from != nil && !from.isOfKeysTasks() {
		g.postpone(job.lanes[0], bookmark{job.Shard, job.Position})
	}
}

// noteServed moves a key with a backlog to the back, because one of its tasks' jobs has ended.
func (g *group) noteServed(job *runningJob, now time.Time) {
	if own := job.lanes[0]; own.isOfKeysTasks() && g.postponed[own] != nil {
		g.servedAt[own] = now
	}
}
