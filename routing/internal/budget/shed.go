package budget

import "time"

// Action is what a budget does to traffic when it runs short.
type Action uint8

// The actions, in the order in which they are used.
const (
	ClosedIdle Action = iota
	Refused
	CutOff
	NumActions
)

// String returns the action's name in metrics.
func (a Action) String() string { return [NumActions]string{"idle_closed", "refused", "cut_off"}[a] }

// shortageEndsAfter is how long after its last action a shortage is over.
const shortageEndsAfter = 30 * time.Second

// Shortage is a period in which a budget has shed traffic, with no long pause.
type Shortage struct {
	Since time.Duration
	// IsRefusing says that more than idle connections have been shed lately.
	IsRefusing bool
	// IsMemory says that memory was scarcer than descriptors at the last action, and Top who had the most then.
	IsMemory bool
	Top      Owner

	until, refusingUntil time.Duration
}

// Shortage returns the present shortage, if there is one. It should be called regularly: it also
// drops an old census, which keeps connections that have ended from being collected.
func (b *Budget) Shortage() (Shortage, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.now()
	if b.census != nil && now > b.census.expires {
		b.census = nil
	}

	s := b.shortage
	s.IsRefusing = now < s.refusingUntil
	return s, now < s.until
}

// Count returns how often an action was taken.
func (b *Budget) Count(a Action) uint64 { return b.shed[a].Load() }

// admit is [Claim.Take] above the threshold.
func (b *Budget) admit(c *Claim, owner Owner, cost Cost) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.IsShed() {
		return false
	}

	b.refreshCensus()
	b.closeIdle(c, cost, b.threshold)
	share := cost.shareOf(b.limit, b.census.isMemory)
	isTooLarge := !b.used.fits(cost, b.threshold) && b.census.hasTheMost(owner, share)
	isNext := !b.used.fits(cost, b.limit) && b.census.wouldBeNext(owner, share)
	if isTooLarge || isNext || !b.cutOff(cost) {
		b.note(Refused)
		return false
	}

	b.census.count(owner, share)
	return c.add(cost)
}

// reclaim is [Claim.Charge] at the limit.
func (b *Budget) reclaim(c *Claim, cost Cost) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.IsShed() {
		return
	}

	b.refreshCensus()
	b.closeIdle(c, cost, b.limit)
	b.cutOff(cost)
}

func (b *Budget) refreshCensus() {
	if b.census == nil || b.now() >= b.census.expires {
		b.census = b.takeCensus()
	}
}

// closeIdle closes idle connections until a cost fits below a level. It spares the claim that asks, which is waking.
func (b *Budget) closeIdle(asking *Claim, cost, level Cost) {
	c := b.census
	for len(c.idle) > 0 && !b.used.fits(cost, level) {
		if c.idle[0].claim != asking {
			b.shedEntry(c.idle[0], ClosedIdle)
		}
		c.idle = c.idle[1:]
	}
}

// cutOff sheds those with the most until a cost fits below the limit, and reports whether it does.
func (b *Budget) cutOff(cost Cost) bool {
	for isFresh := false; !b.used.fits(cost, b.limit); {
		switch c := b.census; {
		case c.next < len(c.order):
			b.shedEntry(c.order[c.next], CutOff)
			c.next++
		case isFresh || len(c.order) == 0:
			return false
		default: // others may have replaced those that it has seen
			b.census, isFresh = b.takeCensus(), true
		}
	}
	return true
}

func (b *Budget) shedEntry(e *entry, action Action) {
	if e.claim.shedIf(e, action) {
		b.census.count(e.owner, -e.share)
		b.note(action)
	}
}

// note counts an action, and begins or prolongs a shortage.
func (b *Budget) note(a Action) {
	b.shed[a].Add(1)

	now, s := b.now(), &b.shortage
	if now >= s.until {
		s.Since = now
	}
	s.until = now + shortageEndsAfter
	if a != ClosedIdle {
		s.refusingUntil = s.until
	}
	s.IsMemory = b.census.isMemory
	s.Top = b.census.top()
}
