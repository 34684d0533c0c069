package entries

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// From feature level 17, the receipt of an Idempotency-Key ages only while its shard is served (ADR 144):
//
//	written ── keep ──► overdue ── stay ──► deleted        a repeat makes an overdue receipt current again
//
// Its expiry is [replica.KeptFrom] plus the time at which it would be overdue without any outage. One more entry in each
// shard records the outages:
//
//	y{N}    seen, keep, stay, the number of outages, and the start and the end of each; all are uvarints, in milliseconds

const (
	// beatEvery is how often the leader of a served shard rewrites its clock. A gap of more than maxBeatGap is an outage as a whole.
	beatEvery  = time.Minute
	maxBeatGap = beatEvery + 10*time.Second
	// maxOutages bounds the size of a clock.
	maxOutages = 16
)

// ReceiptClock records when a shard could not be served. Its times are the cluster's, in milliseconds.
type ReceiptClock struct {
	// seen is the time of the last beat.
	seen int64
	// keep is for how much served time a receipt is current, and stay for how much more it is overdue.
	keep, stay int64
	// outages are in order, and end no later than seen.
	outages []outage
}

type outage struct{ start, end int64 }

// NewReceiptClock returns the clock of a shard that has none, given the expiry of its oldest receipt. Nothing proves that
// the shard was served after that receipt was written, so the first beat takes the time since then for an outage.
func NewReceiptClock(oldest int64, keep time.Duration) ReceiptClock {
	return ReceiptClock{seen: max(0, dueOf(oldest)-keep.Milliseconds())}
}

// ReceiptClockName returns a name for the clock of the shard that has a receipt. It does not contain the receipt's key.
func ReceiptClockName(receipt string) string { return clockKind + slotTag(receipt) }

// IsDue reports whether the clock needs a beat. All clocks need one at the same moments, so their writes share a sync.
func (c ReceiptClock) IsDue(now time.Time) bool {
	return now.UnixMilli()/beatEvery.Milliseconds() != c.seen/beatEvery.Milliseconds()
}

// Beat returns the clock with the fact that the shard is served now, and with the service's present settings.
func (c ReceiptClock) Beat(now time.Time, keep, stay time.Duration) ReceiptClock {
	c = c.at(now.UnixMilli())
	c.keep, c.stay = keep.Milliseconds(), stay.Milliseconds()

	oldest := c.before(c.keep + c.stay)
	c.outages = slices.DeleteFunc(c.outages, func(o outage) bool { return o.end <= oldest })
	for len(c.outages) > maxOutages {
		c.outages = mergeClosest(c.outages)
	}
	return c
}

// mergeClosest moves one outage up to the next, where the least time lies between two. That can only delay aging.
func mergeClosest(outages []outage) []outage {
	gapAfter := func(n int) int64 { return outages[n+1].start - outages[n].end }
	closest := 0
	for n := range len(outages) - 1 {
		if gapAfter(n) < gapAfter(closest) {
			closest = n
		}
	}

	outages[closest+1].start -= outages[closest].end - outages[closest].start
	return slices.Delete(outages, closest, closest+1)
}

// Limits returns the expiries before which receipts are overdue, and before which they are to be deleted.
func (c ReceiptClock) Limits(now time.Time) (overdue, gone int64) {
	c = c.at(now.UnixMilli())
	expiryOf := func(written int64) int64 { return replica.KeptFrom + written + c.keep }
	return expiryOf(c.before(c.keep)), expiryOf(c.before(c.keep + c.stay))
}

// at returns the clock with seen moved to a time. It shares no memory with c.
func (c ReceiptClock) at(now int64) ReceiptClock {
	c.outages = slices.Clone(c.outages)
	if now-c.seen > maxBeatGap.Milliseconds() {
		c.outages = append(c.outages, outage{c.seen, now})
	}
	for n, o := range c.outages { // a restore can bring a clock from a later time
		c.outages[n] = outage{min(o.start, now), min(o.end, now)}
	}

	c.seen = now
	return c
}

// before returns the time since which the shard has been served for a span.
func (c ReceiptClock) before(span int64) int64 {
	t := c.seen
	for _, o := range slices.Backward(c.outages) {
		if t-o.end >= span {
			break
		}
		span -= t - o.end
		t = o.start
	}
	return t - span
}

// Encode returns the value of the clock's entry.
func (c ReceiptClock) Encode() string {
	b := appendNumbers(nil, uint64(c.seen), uint64(c.keep), uint64(c.stay), uint64(len(c.outages)))
	for _, o := range c.outages {
		b = appendNumbers(b, uint64(o.start), uint64(o.end))
	}
	return string(b)
}

// parseReceiptClock ignores further bytes, which a later release may add.
func parseReceiptClock(value string) (c ReceiptClock, isValid bool) {
	in := replica.Reader{B: []byte(value)}
	next := func(least int64) int64 {
		n := in.Uint()
		in.Bad = in.Bad || n < uint64(least) || n >= replica.KeptFrom
		return int64(n)
	}

	c = ReceiptClock{seen: next(0), keep: next(1), stay: next(0)}
	last := int64(0)
	for count := next(0); count > 0 && !in.Bad; count-- {
		start := next(last)
		last = next(start)
		c.outages = append(c.outages, outage{start, last})
	}
	return c, !in.Bad && last <= c.seen
}

// Scannable is a shard whose entries can be listed, as by [Shard.Scan].
type Scannable interface {
	Scan(from, prefix string, yield func(name, value string) bool)
}

// ReadReceiptClock returns a shard's clock. A reshard can leave several, of which the one with the latest beat counts.
// names has that one first, and then all others, including damaged ones.
func ReadReceiptClock(shard Scannable) (c ReceiptClock, names []string, exists bool) {
	const prefix = clockKind + "{"
	shard.Scan(prefix, prefix, func(name, value string) bool {
		found, isValid := parseReceiptClock(value)
		if isValid && (!exists || found.seen > c.seen) {
			c, exists = found, true
			names = slices.Insert(names, 0, name)
		} else {
			names = append(names, name)
		}
		return true
	})
	return c, names, exists
}
