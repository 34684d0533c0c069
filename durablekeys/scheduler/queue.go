package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	// maxOverrun bounds how long a handler that has timed out keeps its slot. That is as long again as it has run.
	maxOverrun = 5 * time.Minute
	// A key's credit stays between these. So scheduled work that is due before a request delays it by at most maxCredit and one
	// turn, and is itself passed for at most maxDebt and one turn.
	maxCredit, maxDebt = 10 * time.Second, time.Second
)

// Queue gives each key to one piece of work at a time. Waiting holds nothing: work gets its key and its slot together.
type Queue struct {
	cluster Cluster
	node    string
	shares  sync.Map // a group's newest *shares

	mu     sync.Mutex
	keys   map[keyID]*keyQueue
	owners map[ownerID]*slots
	load   loadTable
}

type keyID struct{ group, key, task string }

// ownerID is an instance of a group. Its name is "" for the keys without an owner, and in a group without a concurrency.
type ownerID struct {
	group, instance string
	isForTasks      bool
}

// Ticket is work that has entered the queue.
type Ticket struct {
	Work
	// Owner is the instance whose slot the work has. If IsBound is set, no other may get the work.
	Owner   string
	IsBound bool
	// Entered is when it entered the queue, by this node's clock.
	Entered time.Time
	// Turns is set by work that runs several, before it leaves.
	Turns int

	queue *Queue
	key   *keyQueue
	slots *slots // nil for a request
	place *place // nil unless it is a task
	// began is when the work got its key, and granted is closed then. It is nil for work that has not waited.
	began   time.Time
	granted chan struct{}
	// queuedAt is when it began to wait.
	queuedAt time.Time
	// isWithdrawn says that granted was closed without the key.
	isWithdrawn bool
}

// NewQueue returns the queue of a node.
func NewQueue(cluster Cluster, node string) *Queue {
	return &Queue{cluster: cluster, node: node, keys: map[keyID]*keyQueue{}, owners: map[ownerID]*slots{}}
}

// Node returns the name of the queue's node.
func (q *Queue) Node() string { return q.node }

// Enter waits until work may run, for at most a time. [Ticket.Leave] must follow a success. Scheduled work is refused if its
// group is paused meanwhile.
func (q *Queue) Enter(ctx context.Context, w Work, most time.Duration) (*Ticket, error) {
	t := &Ticket{Work: w, Entered: time.Now(), queue: q}
	isGranted := q.add(t) || t.wait(ctx, most)
	if isGranted && t.isWithdrawn {
		return nil, fsm.Errorf(durablekeys.Withdrawn, "", "", "the client has left")
	}
	if !isGranted || (w.Kind != "" && !IsDeliverable(q.cluster.State(), w.Group)) {
		t.Leave(false)
		return nil, fsm.Errorf(fsm.Unavailable, "", "", "the key's turn has not come in time")
	}

	if t.IsSuspect && t.Task != "" {
		time.AfterFunc(maxSuspectWait, t.noteLongSuspect)
	}
	return t, nil
}

// Withdraw refuses a request that is still waiting.
func (q *Queue) Withdraw(group, key string, id uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()

	k := q.keys[keyID{group: group, key: key}]
	if k == nil {
		return
	}
	if n := slices.IndexFunc(k.requests, func(t *Ticket) bool { return t.ID == id }); n >= 0 {
		t := k.requests[n]
		q.load.note(t, time.Now())
		t.stopWaiting()
		t.key, t.isWithdrawn = nil, true
		close(t.granted)
	}
}

// add queues work, and reports whether it runs at once.
func (q *Queue) add(t *Ticket) (isGranted bool) {
	var s *shares
	if t.Kind != "" {
		s = q.sharesOf(t.Group).choose(t.Task != "")
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	id := keyID{t.Group, t.Key, t.Task}
	if t.key = q.keys[id]; t.key == nil {
		t.key = &keyQueue{}
		q.keys[id] = t.key
	}
	if t.Kind == "" {
		if len(t.key.requests) == 0 {
			t.key.queueingSince = t.Due
		}
		t.key.requests = append(t.key.requests, t)
	} else {
		t.key.scheduled = insert(t.key.scheduled, t, func(t *Ticket) time.Time { return t.Due })
		q.joinOwner(t, s)
	}

	if q.advanceKey(t.key); t.key.running != t {
		t.granted, t.queuedAt = make(chan struct{}), time.Now()
	}
	return t.granted == nil
}

// insert puts a ticket behind all that are not later.
func insert(list []*Ticket, t *Ticket, timeOf func(*Ticket) time.Time) []*Ticket {
	n := len(list)
	for n > 0 && timeOf(list[n-1]).After(timeOf(t)) {
		n--
	}
	return slices.Insert(list, n, t)
}

func without(list []*Ticket, t *Ticket) []*Ticket {
	if n := slices.Index(list, t); n >= 0 {
		return slices.Delete(list, n, n+1)
	}
	return list
}

// wait reports whether the work has got its key. Meanwhile scheduled work follows its key to another owner.
func (t *Ticket) wait(ctx context.Context, most time.Duration) bool {
	step := most
	if t.Kind != "" {
		step = ownerCheck
	}

	for began := time.Now(); time.Since(began) < most; {
		select {
		case <-t.granted:
			return true
		case <-ctx.Done():
			return false
		case <-time.After(min(step, most-time.Since(began))):
		}
		if t.Kind != "" {
			t.queue.followOwner(t)
		}
	}
	return false
}

func (q *Queue) followOwner(t *Ticket) {
	s := q.sharesOf(t.Group).choose(t.Task != "")
	q.mu.Lock()
	defer q.mu.Unlock()

	if t.key.running == t || (t.Owner == s.ownerOf(t.Key) && t.slots.limit == s.of(t.Owner)) {
		return
	}
	old := t.slots
	old.stopWaiting(t)
	old.rotation.leave(t)
	q.joinOwner(t, s)
	q.advanceOwner(old)
	q.advanceOwner(t.slots)
}

// joinOwner has work wait for a slot of its key's owner.
func (q *Queue) joinOwner(t *Ticket, s *shares) {
	t.Owner, t.IsBound = s.ownerOf(t.Key), s.isPerOwner()
	id := ownerID{t.Group, t.Owner, t.Task != ""}
	if t.slots = q.owners[id]; t.slots == nil {
		t.slots = &slots{owner: id, all: q.owners, bySender: map[string]int{}}
		q.owners[id] = t.slots
	}

	t.slots.limit, t.slots.concurrency = s.of(t.Owner), s.concurrency
	t.slots.waiting = insert(t.slots.waiting, t, func(t *Ticket) time.Time { return t.Since })
	t.slots.rotation.join(t)
}

// advanceKey gives a free key to its next work. That may end the reason to keep a slot, which other keys' work then gets.
func (q *Queue) advanceKey(k *keyQueue) {
	k.advance()
	if k.running != nil && k.running.slots != nil {
		q.advanceOwner(k.running.slots)
	} else if len(k.scheduled) > 0 {
		q.advanceOwner(k.scheduled[0].slots)
	}
}

// advance grants the key, and a slot, as [decide] says.
func (k *keyQueue) advance() {
	now := time.Now()
	t := decide(k, now)
	if t == nil {
		return
	}

	t.stopWaiting()
	k.running, t.began = t, now
	if t.slots != nil {
		t.slots.count(t, 1)
	} else {
		k.noteRequest(t)
	}
	if t.granted != nil {
		close(t.granted)
	}
}

// noteRequest records that a request has got the key, and which work it has passed.
func (k *keyQueue) noteRequest(t *Ticket) {
	k.hasOpened = t.IsOpening
	if len(k.scheduled) > 0 && k.scheduled[0].Due.Before(t.Due) {
		k.scheduled[0].slots.notePassed(k.scheduled[0])
	}
}

// advanceOwner grants an owner's free slots, and forgets an idle owner.
func (q *Queue) advanceOwner(s *slots) {
	if s.owner.isForTasks {
		s.grantInRotation()
	} else {
		s.grantByAge()
	}

	if s.used == 0 && len(s.waiting) == 0 {
		delete(q.owners, s.owner)
	}
}

// grantInRotation gives each free slot to a task of the key whose turn it is.
func (s *slots) grantInRotation() {
	for t := s.nextTask(); t != nil; t = s.nextTask() {
		t.key.advance()
	}
}

// grantByAge gives free slots to the work that has waited longest.
func (s *slots) grantByAge() {
	for n := 0; n < len(s.waiting) && s.used < max(s.limit, 2); {
		before := len(s.waiting)
		if t := s.waiting[n]; t.key.running == nil && s.admits(t) {
			t.key.advance()
		}

		n++
		if len(s.waiting) < before { // a slot that was kept may be free now
			n = 0
		}
	}
}

func (t *Ticket) stopWaiting() {
	if t.slots == nil {
		t.key.requests = without(t.key.requests, t)
		return
	}
	t.key.scheduled = without(t.key.scheduled, t)
	t.slots.stopWaiting(t)
}

func (s *slots) stopWaiting(t *Ticket) {
	s.waiting = without(s.waiting, t)
	if s.passed == t {
		s.passed = nil
	}
}

func (s *slots) notePassed(t *Ticket) {
	if !t.IsSuspect && (s.passed == nil || t.Since.Before(s.passed.Since)) {
		s.passed = t
	}
}

// count takes a slot for work, or with -1 frees it.
func (s *slots) count(t *Ticket, n int) {
	s.used += n
	s.rotation.count(t, n)
	if s.bySender[t.Sender] += n; s.bySender[t.Sender] == 0 {
		delete(s.bySender, t.Sender)
	}
	if t.HasTimedOut {
		s.timedOut += n
	}
	if t.IsSuspect {
		s.suspects += n
		s.hasLongSuspect = false
	}
}

// Leave frees the work's key and slot. A handler that has timed out probably still has its worker, so its slot stays in use
// for a while. Further calls do nothing.
func (t *Ticket) Leave(hasTimedOut bool) {
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()

	k := t.key
	if k == nil {
		return
	}

	if t.Task == "" {
		q.load.note(t, time.Now())
	}
	wasSuspect := t.IsSuspect
	if k.running != t {
		t.stopWaiting()
	} else {
		k.running, k.credit = nil, t.creditAfter()
		t.freeSlot(hasTimedOut)
	}

	t.key = nil
	if t.slots != nil {
		if wasSuspect {
			q.advanceBeside(t.slots)
		}
		t.slots.rotation.leave(t)
		q.advanceOwner(t.slots)
	}
	if q.advanceKey(k); k.running == nil && len(k.scheduled) == 0 {
		delete(q.keys, keyID{t.Group, t.Key, t.Task})
	}
}

// creditAfter returns the credit of the running work's key, if that work ends now.
func (t *Ticket) creditAfter() time.Duration {
	switch k := t.key; {
	case t.slots == nil:
		return min(k.credit+time.Since(t.began), maxCredit)
	case len(k.requests) > 0:
		return max(k.credit-time.Since(t.began), -maxDebt)
	default:
		return k.credit
	}
}

func (t *Ticket) freeSlot(hasTimedOut bool) {
	if t.slots == nil {
		return
	}
	t.slots.count(t, -1)
	overrun := min(time.Since(t.began), maxOverrun)
	if !hasTimedOut || !t.IsBound || overrun == 0 {
		return
	}

	t.HasTimedOut, t.IsSuspect = true, false
	t.slots.count(t, 1)
	time.AfterFunc(overrun, func() {
		t.queue.mu.Lock()
		defer t.queue.mu.Unlock()
		t.slots.count(t, -1)
		t.queue.advanceOwner(t.slots)
	})
}

// IsFollowed reports whether other work is waiting for the running work's key.
func (t *Ticket) IsFollowed() bool {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()
	return len(t.key.requests)+len(t.key.scheduled) > 0
}

// IsContended reports whether the running work has waited for its key, or other work waits for it.
func (t *Ticket) IsContended() bool { return t.granted != nil || t.IsFollowed() }

// WouldBePassed reports whether more of the running work, which is due at a time, is next in its key's queue, and would
// lose that position to a request by leaving.
func (t *Ticket) WouldBePassed(due time.Time) bool {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()

	k := t.key
	isBeforeRequests := len(k.requests) > 0 && !k.requests[0].Due.Before(due) && t.creditAfter() >= 0
	return isBeforeRequests && len(t.slots.waiting) == 0
}
