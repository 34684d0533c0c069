package scheduler

// spareJobs is how many jobs of one sender may wait at an owner beyond its concurrency. They keep it busy while others commit.
const spareJobs = 64

// maxJobsForKey is how many senders' jobs may wait for one key.
const maxJobsForKey = 8

// laneID names the jobs that would wait for the same cause. Only one of its last three fields is set, or none.
type laneID struct {
	owner       string
	to, sender  string
	hasTimedOut bool
}

// lane bounds those jobs, each of which takes a goroutine and a copy of its messages. Work that finds a lane full stays in the
// store, and leaves a bookmark there. So it keeps its position, and the search goes on to the work of other lanes.
type lane struct {
	jobs, limit int
	passed      bookmarks
}

// lanes has those of a group that have jobs or bookmarks.
type lanes struct {
	byID map[laneID]*lane
	// withBookmarks is the part of byID that has any.
	withBookmarks map[laneID]*lane
}

// laneLimit is a lane that a job takes, with its limit.
type laneLimit struct {
	id    laneID
	limit int
}

// lanesOf returns the lanes of a job. Neither one sender nor work that has timed out can fill that of its owner.
func lanesOf(job Job, s *shares) []laneLimit {
	if job.Kind.IsInternal {
		return []laneLimit{{laneID{owner: "/" + job.Kind.Name}, maxJobsForKey}} // no instance has such a name
	}

	owner, part := s.ownerOf(job.To), s.concurrency+spareJobs
	list := []laneLimit{{laneID{to: job.To}, maxJobsForKey}, {laneID{owner: owner, sender: job.Key}, part}}
	if job.HasTimedOut {
		list = append(list, laneLimit{laneID{owner: owner, hasTimedOut: true}, part})
	}
	return append(list, laneLimit{laneID{owner: owner}, 4 * part})
}

// enter counts a job in its lanes, or else leaves its bookmark in the first that is full.
func (ls *lanes) enter(list []laneLimit, b bookmark) (hasEntered bool) {
	for _, want := range list {
		if l := ls.byID[want.id]; l != nil && l.jobs >= want.limit {
			l.limit = want.limit
			ls.pass(want.id, b)
			return false
		}
	}

	for _, want := range list {
		l := ls.get(want.id)
		l.jobs++
		l.limit = want.limit
	}
	return true
}

func (ls *lanes) leave(list []laneLimit) {
	for _, had := range list {
		ls.byID[had.id].jobs--
		ls.prune(had.id)
	}
}

func (ls *lanes) get(id laneID) *lane {
	if ls.byID[id] == nil {
		ls.byID[id] = &lane{limit: 1}
	}
	return ls.byID[id]
}

func (ls *lanes) prune(id laneID) {
	l := ls.byID[id]
	if len(l.passed) > 0 {
		return
	}

	delete(ls.withBookmarks, id)
	if l.jobs == 0 {
		delete(ls.byID, id)
	}
}

// pass leaves a bookmark in a lane.
func (ls *lanes) pass(id laneID, b bookmark) {
	l := ls.get(id)
	if l.passed == nil {
		l.passed = bookmarks{}
	}
	l.passed.add(b)
	ls.withBookmarks[id] = l
}

// resume removes and returns the first bookmark of each lane that is no longer full.
func (ls *lanes) resume() (searches []search) {
	for id, l := range ls.withBookmarks {
		if l.jobs >= l.limit {
			continue
		}

		b, _ := l.passed.first(func(bookmark) bool { return true })
		delete(l.passed, b.index())
		ls.prune(id)
		searches = append(searches, search{bookmark: b, lane: &id})
	}
	return searches
}

// clear removes and returns all bookmarks.
func (ls *lanes) clear() (all []bookmark) {
	for id, l := range ls.withBookmarks {
		for _, b := range l.passed {
			all = append(all, b)
		}
		l.passed = nil
		ls.prune(id)
	}
	return all
}
