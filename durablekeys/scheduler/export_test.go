package scheduler

import (
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
)

// Situation is a key with one waiting message, and perhaps a request.
type Situation struct {
	IsBusy  bool
	Credit  time.Duration
	Request *Work
	Message Work
	// Limit, Holders and Passed describe the owner's slots.
	Limit   int
	Holders []Work
	Passed  *Work
}

// Decide returns "request", "message" or "".
func (s Situation) Decide() string {
	owner := &slots{limit: s.Limit, concurrency: 4, bySender: map[string]int{}}
	for _, w := range s.Holders {
		owner.count(&Ticket{Work: w}, 1)
	}
	if s.Passed != nil {
		owner.passed = &Ticket{Work: *s.Passed}
	}

	k := &keyQueue{credit: s.Credit, scheduled: []*Ticket{{Work: s.Message, slots: owner}}}
	if s.IsBusy {
		k.running = &Ticket{}
	}
	if s.Request != nil {
		k.requests = []*Ticket{{Work: *s.Request}}
	}

	switch decide(k, time.Time{}) {
	case nil:
		return ""
	case k.scheduled[0]:
		return "message"
	}
	return "request"
}

// SetSlots gives all keys of a group one owner, for as long as the cluster's state stays.
func (q *Queue) SetSlots(group string, limit int) {
	s := &shares{state: q.cluster.State(), shardMap: &fsm.Keyspace{}, byOwner: map[string]int{"": limit}}
	s.ofTasks = s
	q.shares.Store(group, s)
}

// Add queues work without waiting.
func (q *Queue) Add(w Work) *Ticket {
	t := &Ticket{Work: w, queue: q}
	q.add(t)
	return t
}

// IsRunning reports whether the work has its key.
func (t *Ticket) IsRunning() bool { return t.key != nil && t.key.running == t }

// Check returns how many keys and owners the queue has, and an error if a limit is exceeded or work waits without a reason.
func (q *Queue) Check() (size int, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()

	running := map[*slots]int{}
	for id, k := range q.keys {
		if next := decide(k, time.Now()); next != nil {
			return 0, fmt.Errorf("key %s is free, and %+v could run", id.key, next.Work)
		}
		if k.running != nil && k.running.slots != nil {
			running[k.running.slots]++
		}
	}

	for _, s := range q.owners {
		isBlocked := slices.ContainsFunc(s.waiting, func(t *Ticket) bool { return t.key.running != nil || (t.IsSuspect && s.keepsFromSuspect(t)) })
		if s.used > s.limit || s.used < running[s] || s.suspects > 1 || (s.used == 0 && !isBlocked) {
			return 0, fmt.Errorf("%d run, with the slots %+v", running[s], s)
		}

		tickets, held := 0, 0
		for key, p := range s.rotation.places {
			if p.tickets+p.slots == 0 {
				return 0, fmt.Errorf("the idle key %s has a place", key)
			}
			tickets += p.tickets
			held += p.slots
		}
		if s.owner.isForTasks && (tickets != len(s.waiting)+running[s] || held != s.used) {
			return 0, fmt.Errorf("the rotation counts %d tasks and %d slots of %+v", tickets, held, s)
		}
	}
	return len(q.keys) + len(q.owners), nil
}

// Running counts the work of a kind that has its key.
func (q *Queue) Running(group, kind string) int {
	return q.reports(q.cluster.Now(), func(*Work) bool { return false })[Topic{group, kind}].Running
}

// Backlog is a lane of tasks with a bookmark. Its times are in milliseconds.
type Backlog struct {
	Key               string
	Jobs, Due, Served int
}

// NextJob returns the key of the backlog that gets the next job of an owner with two slots, or "none".
func NextJob(otherJobs int, backlogs []Backlog) string {
	owner := lane{isTask: true}
	g := &group{
		shares: &shares{ofTasks: &shares{concurrency: 2}}, jobsByLane: map[lane]int{owner: otherJobs},
		postponed: map[lane]bookmarks{}, servedAt: map[lane]time.Time{},
	}
	for _, b := range backlogs {
		l := lane{isTask: true, sender: b.Key}
		g.countJob([]lane{l, owner}, b.Jobs)
		g.postpone(l, bookmark{position: entries.Position(fmt.Sprintf("q%012x", b.Due))})
		g.servedAt[l] = time.UnixMilli(int64(b.Served))
	}

	if searches := g.resumeLanes(); len(searches) > 0 {
		return searches[0].lane.sender
	}
	return "none"
}
