package turns

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/durablekeys/alarms"
	"github.com/pacelinehq/paceline/internal/durablekeys/entries"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	// A node makes at most maxDeliveries of a group at a time, and maxPerReceiver of them to one key.
	maxDeliveries  = 512
	maxPerReceiver = 8
	// searchLimit is how many pairs one search returns.
	searchLimit = 64
	// maxSleep bounds the delay of a message after cluster time has jumped ahead of this node's timers.
	maxSleep = 10 * time.Second
	// troublePause is how long a shard rests after its store has failed a step, or the clock has gone back.
	troublePause = 100 * time.Millisecond
)

// Courier delivers the messages of the keys whose stored shards its node leads. The store orders the pairs of keys by their
// next delivery, so one that waits costs no work. Those that are due wait in memory for a free place.
type Courier struct {
	cfg    Config
	agenda *alarms.Agenda
	wg     sync.WaitGroup

	mu     sync.Mutex
	groups map[string]*round
}

// pairID names the messages from a key to another.
type pairID struct {
	from string
	to   entries.ReceiverID
}

// errand is a pair that is due.
type errand struct {
	pairID
	group    string
	shard    replica.ID
	position entries.Position
	// isFoundAgain says that a search has passed the pair since its delivery began.
	isFoundAgain bool
}

// round has the due pairs of one group. A pair has one delivery at a time.
type round struct {
	errands map[pairID]*errand
	// waiting has those that have not begun, oldest first. One whose receiver has all its places in use moves to parked.
	waiting []*errand
	parked  map[entries.ReceiverID][]*errand
	// sending counts the deliveries by receiver, and inFlight all of them.
	sending  map[entries.ReceiverID]int
	inFlight int
	tally
}

// NewCourier returns a courier.
func NewCourier(cfg Config) *Courier {
	return &Courier{cfg: cfg, agenda: cfg.Store.PairAgenda(), groups: map[string]*round{}}
}

// Run delivers messages until ctx ends.
func (c *Courier) Run(ctx context.Context) {
	defer c.wg.Wait()

	timer := time.NewTimer(maxSleep)
	defer timer.Stop()

	for ctx.Err() == nil {
		timer.Stop()
		pause, hasPairs := maxSleep, false
		for _, group := range c.agenda.Groups() {
			if next, exists := c.search(ctx, group); exists {
				pause, hasPairs = min(pause, next), true
			}
		}
		if hasPairs {
			timer.Reset(pause)
		}

		select {
		case <-timer.C:
		case <-c.agenda.Woken():
		case <-ctx.Done():
		}
	}
}

// search looks for due pairs in one shard of a group, and returns when to go on.
func (c *Courier) search(ctx context.Context, group string) (pause time.Duration, hasPairs bool) {
	if !alarms.IsDeliverable(c.cfg.Cluster.State(), group) {
		return 0, false // a change of its keyspaces wakes the loop
	}

	now := c.cfg.Cluster.Now()
	shard, from, due, exists := c.agenda.Take(group, now)
	if !exists || due.After(now) {
		return due.Sub(now), exists
	}

	found := c.cfg.Store.FindDue(shard, from, searchLimit)
	switch {
	case found.Next == from: // the clock has gone back
		c.agenda.Postpone(group, shard, from, now.Add(troublePause))
	case found.Next != "":
		c.agenda.Note(group, shard, found.Next)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range found.Due {
		c.roundOf(group).add(&errand{pairID: pairID{d.Key, d.Receiver}, group: group, shard: shard, position: d.Position})
	}
	if len(found.Due) > 0 {
		c.start(ctx, c.groups[group])
	}
	return 0, true
}

// roundOf returns the round of a group. The caller has the lock.
func (c *Courier) roundOf(group string) *round {
	if c.groups[group] == nil {
		c.groups[group] = &round{errands: map[pairID]*errand{}, parked: map[entries.ReceiverID][]*errand{}, sending: map[entries.ReceiverID]int{}}
	}
	return c.groups[group]
}

// start begins the deliveries that have a place. The caller has the lock.
func (c *Courier) start(ctx context.Context, r *round) {
	for ctx.Err() == nil {
		e := r.next()
		if e == nil {
			return
		}

		trip := *e
		c.wg.Go(func() {
			result := c.deliver(ctx, trip)

			c.mu.Lock()
			defer c.mu.Unlock()
			c.record(r, trip, result)
			r.finish(e)
			c.start(ctx, r)
		})
	}
}

// add queues a pair, or notes its newest place if it is known already.
func (r *round) add(e *errand) {
	if known := r.errands[e.pairID]; known != nil {
		known.shard, known.position, known.isFoundAgain = e.shard, e.position, true
		return
	}

	r.errands[e.pairID] = e
	r.waiting = append(r.waiting, e)
}

// next returns a pair whose delivery may begin, and gives it a place; nil for none.
func (r *round) next() *errand {
	for len(r.waiting) > 0 && r.inFlight < maxDeliveries {
		e := r.waiting[0]
		r.waiting[0], r.waiting = nil, r.waiting[1:]
		if r.sending[e.to] >= maxPerReceiver {
			r.parked[e.to] = append(r.parked[e.to], e)
			continue
		}

		e.isFoundAgain = false
		r.sending[e.to]++
		r.inFlight++
		return e
	}
	return nil
}

// finish frees the place of a delivery.
func (r *round) finish(e *errand) {
	addTo(r.sending, e.to, -1)
	r.inFlight--

	if parked := r.parked[e.to]; len(parked) > 0 {
		r.waiting, r.parked[e.to] = append(r.waiting, parked[0]), parked[1:]
	}
	if len(r.parked[e.to]) == 0 {
		delete(r.parked, e.to)
	}

	if e.isFoundAgain {
		r.waiting = append(r.waiting, e)
	} else {
		delete(r.errands, e.pairID)
	}
}
