package scheduler

import (
	"fmt"
	"slices"
	"time"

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

	switch decide(k) {
	case nil:
		return ""
	case k.scheduled[0]:
		return "message"
	}
	return "request"
}

// SetSlots gives all keys of a group one owner, for as long as the cluster's state stays.
func (q *Queue) SetSlots(group string, limit int) {
	q.shares.Store(group, &shares{state: q.cluster.State(), shardMap: &fsm.Keyspace{}, byOwner: map[string]int{"": limit}})
}

// Add queues work without waiting.
func (q *Queue) Add(w Work) *Ticket {
	t := &Ticket{Work: w, queue: q}
	q.add(t)
	return t
}

// Check returns how many keys and owners the queue has, and an error if a limit is exceeded or work waits without a reason.
func (q *Queue) Check() (size int, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()

	running := 0
	for id, k := range q.keys {
		if next := decide(k); next != nil {
			return 0, fmt.Errorf("key %s is free, and %+v could run", id.key, next.Work)
		}
		if k.running != nil && k.running.slots != nil {
			running++
		}
	}

	for _, s := range q.owners {
		waitsForKey := slices.ContainsFunc(s.waiting, func(t *Ticket) bool { return t.key.running != nil })
		if s.used > s.limit || s.used < running || s.suspects > 1 || (s.used == 0 && !waitsForKey) {
			return 0, fmt.Errorf("%d run, with the slots %+v", running, s)
		}
	}
	return len(q.keys) + len(q.owners), nil
}

// Running counts the work of a kind that has its key.
func (q *Queue) Running(group, kind string) int {
	return q.reports(q.cluster.Now())[Topic{group, kind}].Running
}
