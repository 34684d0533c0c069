package listledger

import (
	"fmt"
	"math"
	"slices"
	"sync"
)

// The checks. Each violation names one.
const (
	ListsAreComplete   = "a list has every entry that has responded"
	ListsAreCurrent    = "a list has no entry that was replaced"
	PagesAreOrdered    = "a page is in order, and has no entry twice"
	RefusalsAreFinal   = "a list has no entry that was refused"
	ErasuresAreWhole   = "an erased key leaves no entry"
	CountsAreRight     = "a count has every entry that has responded, and no other"
	AnswersAreCurrent  = "a question sees every turn that has responded"
	BookingsAreServed  = "bookings are served"
	RepliesAreReadable = "lists are well-formed"
)

// Stats count what a ledger had to check.
type Stats struct {
	// Changes counts the acknowledged changes of bookings. Refused and Unknown count the others, and Erased the erasures.
	Changes, Refused, Unknown, Erased int
	// Pages counts all pages, LaterPages those that followed a cursor, and Entries the entries in them.
	Pages, LaterPages, Entries int
	Counts                     int
}

// Add adds the counts of another ledger.
func (s *Stats) Add(o Stats) {
	s.Changes += o.Changes
	s.Refused += o.Refused
	s.Unknown += o.Unknown
	s.Erased += o.Erased
	s.Pages += o.Pages
	s.LaterPages += o.LaterPages
	s.Entries += o.Entries
	s.Counts += o.Counts
}

// Least returns the smallest count, which is 0 if some case was never checked. A run need not have an unknown outcome.
func (s Stats) Least() int {
	return min(s.Changes, s.Refused, s.Erased, s.Pages, s.LaterPages, s.Entries, s.Counts)
}

// Ledger has all changes of all bookings. Its methods may be called concurrently.
type Ledger struct {
	violate func(check, format string, args ...any)

	mu sync.Mutex
	// clock orders the beginnings of lists and the settling of changes. It also numbers the ranks.
	clock    int
	bookings []*booking
	stats    Stats
}

// New returns an empty ledger that reports violations to a function.
func New(violate func(check, format string, args ...any)) *Ledger { return &Ledger{violate: violate} }

// Stats returns what has been checked so far.
func (l *Ledger) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stats
}

// booking is a key whose entries are at [user, rank]. Its first change stands for the time before it existed.
type booking struct {
	key, user string
	changes   []*change
}

// change is a request or an erasure that was sent to a booking.
type change struct {
	// ranks are those of the booking's entries after the change, in ascending order.
	ranks     []int
	isErasure bool
	isRefused bool
	// settled is the clock's time from which the change is known to be committed, or 0.
	settled int
}

func (l *Ledger) now() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tick()
}

// tick advances the clock. The caller has the lock.
func (l *Ledger) tick() int {
	l.clock++
	return l.clock
}

func (l *Ledger) newBooking(user string) *booking {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := &booking{key: fmt.Sprint(BookingPrefix, len(l.bookings)), user: user, changes: []*change{{settled: l.tick()}}}
	l.bookings = append(l.bookings, b)
	return b
}

// begin records a change before it is sent.
func (l *Ledger) begin(b *booking, c *change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b.changes = append(b.changes, c)
}

// outcome is what a client has learned of a change.
type outcome int

const (
	unknown outcome = iota
	acknowledged
	refused
)

// end records the outcome of a change.
func (l *Ledger) end(b *booking, c *change, o outcome) {
	l.mu.Lock()
	defer l.mu.Unlock()

	switch {
	case o == unknown:
		l.stats.Unknown++
	case o == refused:
		l.stats.Refused++
		c.isRefused = true
		if c.settled != 0 {
			l.violate(RefusalsAreFinal, "a page has shown %s at %v, and that change was then refused", b.key, c.ranks)
		}
	case c.isErasure:
		l.stats.Erased++
		l.settle(c)
	default:
		l.stats.Changes++
		l.settle(c)
	}
}

// settle notes that a change is committed. The caller has the lock.
func (l *Ledger) settle(c *change) {
	if c.settled == 0 {
		c.settled = l.tick()
	}
}

// visibleSince returns the changes that a list may show which began at a time. The first is the last one settled by then.
func (b *booking) visibleSince(began int) (visible []*change) {
	for _, c := range b.changes {
		if c.isRefused {
			continue
		}
		if c.settled != 0 && c.settled < began {
			visible = visible[:0]
		}
		visible = append(visible, c)
	}
	return visible
}

// span has the ranks from low, and below high.
type span struct{ low, high int }

var everything = span{math.MinInt, math.MaxInt}

// clip returns those of some ranks that are within the span.
func (s span) clip(ranks []int) []int {
	return slices.DeleteFunc(slices.Clone(ranks), func(rank int) bool { return rank < s.low || rank >= s.high })
}

// entry is an entry of a page.
type entry struct {
	key  string
	rank int
}

// checkPage checks the entries, in ascending order, that a page has for a span of a user's bookings.
func (l *Ledger) checkPage(user string, began int, covered span, entries []entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stats.Pages++
	l.stats.Entries += len(entries)

	shown := map[string][]int{}
	for n, e := range entries {
		if n > 0 && e.rank <= entries[n-1].rank {
			l.violate(PagesAreOrdered, "a page of %s has %v", user, entries)
			return
		}
		shown[e.key] = append(shown[e.key], e.rank)
	}

	for _, b := range l.bookings {
		if b.user == user {
			l.checkBooking(b, began, covered, shown[b.key])
			delete(shown, b.key)
		}
	}
	if len(shown) > 0 {
		l.violate(RepliesAreReadable, "a page of %s has entries of other keys: %v", user, shown)
	}
}

// checkBooking checks the ranks that a page has for a booking, and settles the earliest change that explains them.
func (l *Ledger) checkBooking(b *booking, began int, covered span, shown []int) {
	visible := b.visibleSince(began)
	for _, c := range visible {
		if slices.Equal(covered.clip(c.ranks), shown) {
			l.settle(c)
			return
		}
	}

	var allowed [][]int
	for _, c := range visible {
		allowed = append(allowed, covered.clip(c.ranks))
	}
	l.violate(b.brokenCheck(visible, shown), "a page of %s for the ranks %v has %s at %v, and not at one of %v", b.user, covered, b.key, shown, allowed)
}

// brokenCheck names what is wrong with ranks that no visible change explains.
func (b *booking) brokenCheck(visible []*change, shown []int) string {
	if visible[0].isErasure {
		return ErasuresAreWhole
	}

	for _, rank := range shown {
		hasRank := func(c *change) bool { return slices.Contains(c.ranks, rank) }
		if slices.ContainsFunc(visible, hasRank) {
			continue
		}

		first := slices.IndexFunc(b.changes, hasRank)
		if first >= 0 && b.changes[first].isRefused {
			return RefusalsAreFinal
		}
		return ListsAreCurrent
	}
	return ListsAreComplete
}

// checkCount checks the number of entries in a span of a user's bookings.
func (l *Ledger) checkCount(user string, began int, covered span, count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stats.Counts++

	least, most := 0, 0
	for _, b := range l.bookings {
		if b.user != user {
			continue
		}

		var counts []int
		for _, c := range b.visibleSince(began) {
			counts = append(counts, len(covered.clip(c.ranks)))
		}
		least += slices.Min(counts)
		most += slices.Max(counts)
	}

	if count < least || count > most {
		l.violate(CountsAreRight, "%s has %d entries with the ranks %v, and not %d to %d", user, count, covered, least, most)
	}
}
