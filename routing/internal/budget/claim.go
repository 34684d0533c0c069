package budget

import (
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// Holder is a connection or a stream. Its methods are called from any goroutine, but never after
// [Claim.Close] has returned. They must not use the claim.
type Holder interface {
	// IdleSince reports whether it is between two requests, and since when.
	IdleSince() (since time.Duration, isIdle bool)
	// Shed ends it.
	Shed()
}

// Claim is what one holder has taken. It is safe for concurrent use, and may be opened again after Close.
type Claim struct {
	budget     *Budget
	shard      *shard
	prev, next *Claim // the shard's lock guards them

	mu      sync.Mutex
	holder  Holder // nil once the claim is closed or shed
	serial  uint64 // counts the uses of this value
	opened  time.Duration
	owner   Owner
	held    Cost
	blocker io.Closer
	isShed  atomic.Bool
}

// numShards is enough lists that two processors rarely want the same one.
const numShards = 64

// shard is a list of open claims.
type shard struct {
	mu    sync.Mutex
	first *Claim
	_     [48]byte // fills a cache line
}

// Open begins a claim that holds nothing yet.
func (b *Budget) Open(c *Claim, h Holder, o Owner) {
	c.mu.Lock()
	c.holder, c.owner, c.opened = h, o, b.now()
	c.serial++
	c.isShed.Store(false)
	c.mu.Unlock()

	s := &b.shards[rand.N(numShards)]
	c.budget, c.shard = b, s
	s.mu.Lock()
	defer s.mu.Unlock()
	c.prev, c.next = nil, s.first
	if s.first != nil {
		s.first.prev = c
	}
	s.first = c
}

// Close gives everything back. It is called once for each Open.
func (c *Claim) Close() {
	c.mu.Lock()
	c.endLocked()
	c.mu.Unlock()

	s := c.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.prev != nil {
		c.prev.next = c.next
	} else {
		s.first = c.next
	}
	if c.next != nil {
		c.next.prev = c.prev
	}
	c.prev, c.next = nil, nil
}

func (c *Claim) endLocked() {
	c.addLocked(c.held.negated())
	c.holder, c.blocker = nil, nil
}

func (c *Claim) addLocked(cost Cost) {
	c.held = c.held.Plus(cost)
	c.budget.used.add(cost)
	if c.owner.IsLink {
		c.budget.links.add(cost)
	}
}

// Assign charges the claim to another owner.
func (c *Claim) Assign(o Owner) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.owner = o
}

// Take asks for what new work needs, and reports whether it is admitted. Others may be shed for it.
func (c *Claim) Take(cost Cost) bool {
	b := c.budget
	if b.used.fits(cost, b.threshold) {
		return c.add(cost)
	}

	owner, _ := c.state()
	if owner.IsLink && b.links.fits(cost, b.linkReserve) {
		c.Charge(cost)
		return true
	}
	return b.admit(c, owner, cost)
}

// TakeSpare asks for what the holder can do without. It succeeds only while half of the budget is free.
func (c *Claim) TakeSpare(cost Cost) bool {
	return c.budget.used.fits(cost, c.budget.plenty()) && c.add(cost)
}

// Charge adds what work that was admitted has come to need. At the limit it sheds those with the most, which may be the holder.
func (c *Claim) Charge(cost Cost) {
	if !c.budget.used.fits(cost, c.budget.limit) {
		c.budget.reclaim(c, cost)
	}
	c.add(cost)
}

// Give returns a part of what the claim holds.
func (c *Claim) Give(cost Cost) { c.add(cost.negated()) }

// Set makes the claim hold exactly a cost, as Charge and Give would. Nobody else may change the claim meanwhile.
func (c *Claim) Set(cost Cost) {
	_, held := c.state()
	c.Charge(cost.Plus(held.negated()))
}

func (c *Claim) state() (Owner, Cost) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.owner, c.held
}

// add reports false if the claim has ended.
func (c *Claim) add(cost Cost) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.holder == nil {
		return false
	}

	c.addLocked(cost)
	return true
}

// Watch names what the holder waits for, or with nil nothing. It is closed when the claim is shed, at once if that has happened.
func (c *Claim) Watch(blocker io.Closer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.holder != nil {
		c.blocker = blocker
	} else if blocker != nil {
		_ = blocker.Close()
	}
}

// IsShed reports whether the budget or [Claim.Abort] has ended the holder. The claim then holds nothing, and can take nothing.
func (c *Claim) IsShed() bool { return c.isShed.Load() }

// shedIf ends the holder if it is still what a census has seen, and reports whether it did.
func (c *Claim) shedIf(seen *entry, action Action) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.holder == nil || c.serial != seen.serial || c.owner != seen.owner {
		return false
	}
	if since, isIdle := c.holder.IdleSince(); action == ClosedIdle && (!isIdle || since != seen.since) {
		return false
	}

	c.shedLocked()
	return true
}

// Abort ends the holder as the budget would, for a reason of its own. It does nothing after [Claim.Close].
func (c *Claim) Abort() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.holder != nil {
		c.shedLocked()
	}
}

func (c *Claim) shedLocked() {
	c.isShed.Store(true)
	c.holder.Shed()
	if c.blocker != nil {
		_ = c.blocker.Close()
	}
	c.endLocked()
}
