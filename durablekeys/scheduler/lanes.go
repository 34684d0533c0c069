package scheduler

// spareJobs is how many jobs of one sender may wait at an owner beyond its concurrency. They keep it busy while others commit.
const spareJobs = 64

// maxJobsForKey is how many senders' jobs may wait for one key.
const maxJobsForKey = 8

// lane bounds the jobs that would wait for the same cause, each of which takes a goroutine and a copy of its messages. The cause
// is an internal kind, a receiver, or an owner. The last three fields select a part of that owner's jobs.
type lane struct {
	kind      *Kind
	to, owner string
	isTask    bool // tasks have lanes of their own at an owner, and none at a receiver

	sender      string
	hasTimedOut bool
	isSuspect   bool
}

// isOfKeysTasks reports whether the lane has the tasks of one key.
func (l lane) isOfKeysTasks() bool { return l.isTask && l.sender != "" }

// ofOwner returns the lane of which this one is a part.
func (l lane) ofOwner() lane { return lane{owner: l.owner, isTask: l.isTask} }

// lanesOf returns the lanes of a job.
func lanesOf(job Job, s *shares) []lane {
	if job.Kind.IsInternal {
		return []lane{{kind: job.Kind}}
	}

	isTask := job.Kind.IsTask
	to, owner := s.choose(isTask).receiverOf(job)
	lanes := make([]lane, 0, 4)
	if !isTask {
		lanes = append(lanes, lane{to: to})
	}

	lanes = append(lanes, lane{owner: owner, isTask: isTask, sender: job.Key})
	if isTask && job.IsSuspect {
		lanes = append(lanes, lane{owner: owner, isTask: true, isSuspect: true})
	}
	if job.HasTimedOut {
		lanes = append(lanes, lane{owner: owner, isTask: isTask, hasTimedOut: true})
	}
	return append(lanes, lane{owner: owner, isTask: isTask})
}

// isFull reports whether a lane has all its jobs. Neither one sender nor work that has timed out can fill the lane of its owner.
func (g *group) isFull(l lane) bool {
	jobs, part := g.jobsByLane[l], g.shares.choose(l.isTask).concurrency+spareJobs
	switch {
	case l.isOfKeysTasks(): // half of the owner's lane is only for keys without a job, so that they get into the rotation
		return jobs >= part || (jobs > 0 && g.jobsByLane[l.ofOwner()] >= 2*part)
	case l.isTask && l.hasTimedOut: // which must leave a part of that half too
		return jobs >= 3*part
	case l.kind != nil, l.to != "", l.isSuspect: // suspects run one at a time, so more jobs would only keep other tasks out
		return jobs >= maxJobsForKey
	case l.sender != "", l.hasTimedOut:
		return jobs >= part
	}
	return jobs >= 4*part
}

// countJob adds a job to its lanes, or with -1 removes it.
func (g *group) countJob(lanes []lane, n int) {
	for _, l := range lanes {
		g.jobsByLane[l] += n
		if g.jobsByLane[l] == 0 {
			delete(g.jobsByLane, l)
		}
	}
}

// postpone leaves a bookmark in a lane. Its work stays in the store and keeps its position, while the search goes on.
func (g *group) postpone(l lane, b bookmark) {
	if g.postponed[l] == nil {
		g.postponed[l] = bookmarks{}
	}
	g.postponed[l].add(b)
}

// resumeLanes removes and returns the first bookmark of each lane that may go on.
func (g *group) resumeLanes() (searches []search) {
	for l := range g.postponed {
		if !l.isTask && !g.isFull(l) {
			searches = append(searches, g.resumeLane(l))
		}
	}
	for _, next := range g.nextTaskLanes() {
		searches = append(searches, g.resumeLane(next.lane))
	}
	return searches
}

func (g *group) resumeLane(l lane) search {
	all := g.postponed[l]
	b, _ := all.first(func(bookmark) bool { return true })
	delete(all, b.index())
	if len(all) == 0 {
		delete(g.postponed, l)
		delete(g.servedAt, l)
	}
	return search{bookmark: b, lane: &l}
}
