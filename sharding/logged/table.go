package logged

import "strings"

// Table is how a store reads a replica, whose values may be in the log alone. Its user has the shard's lock.
type Table interface {
	// Newest returns the newest item of a key, which may never be committed.
	Newest(key string) (Item, bool)
	// Committed returns the newest item of a key that is known to be committed.
	Committed(key string) (Item, bool)
	// Scan yields the committed values from a key on, in order.
	Scan(from string, yield func(Item) bool)
	// ScanAll also yields deletions. A key of which nothing is committed yet counts as deleted.
	ScanAll(from string, yield func(Item) bool)
	// ScanNewest also yields deletions, and items that may never be committed.
	ScanNewest(from string, yield func(Item) bool)
	// ScanNewestValues yields the newest values with a prefix. They are final once the entry restsOn is committed.
	ScanNewestValues(from, prefix string, yield func(Item) bool) (restsOn uint64)
	// ScanNewestSpan is ScanNewestValues for a span.
	ScanNewestSpan(span Span, yield func(Item) bool) (restsOn uint64)
	// ScanExpiring yields the newest values that have a time to live, the soonest to expire first.
	ScanExpiring(yield func(Item) bool)
	// ScanAround yields each of the newest values once, beginning where pick chooses.
	ScanAround(pick func(n int) int, yield func(Item) bool)

	// HasKept reports whether any value expires from replica.KeptFrom on, and ScanKept yields those values, the oldest first.
	HasKept() bool
	ScanKept(yield func(Item) bool)
	// MarkOverdue makes the kept values before an expiry overdue, and no others. OverdueBefore returns that expiry, rounded down to a step.
	MarkOverdue(before int64)
	OverdueBefore() int64
	// ScanOverdue yields the bytes of the overdue values in steps, the oldest first. A step's values expire before its end.
	ScanOverdue(yield func(end int64, packed, resident int) bool)

	// HasSpots reports whether the table may have values that are not in memory.
	HasSpots() bool
	// OldestAside and OldestCopied return the oldest record that a table to set aside, or a copy to a follower, may read; 0 for none.
	OldestAside() uint64
	OldestCopied() uint64
	// RestartCopiesBefore ends the copies that may read an older record.
	RestartCopiesBefore(record uint64)

	// Clean writes no piece while reads lacks one of its values.
	Clean(before int64, force bool, reads *Reads) (isDone bool)
	// AbandonClean gives up a rewrite that is not done.
	AbandonClean()
	// Rebase has load put the values of each piece into memory. After an error, the replica must not be used.
	Rebase(epoch uint64, load func([]Item) error) error
}

// Span is the keys from one up to another, which is left out. With IsReverse, the last one comes first.
type Span struct {
	From, Before string
	IsReverse    bool
}

// Has reports whether a key is in the span.
func (s Span) Has(key string) bool { return s.From <= key && key < s.Before }

// After returns the part of the span that follows a key in the span's order. The key need not be in the span.
func (s Span) After(key string) Span {
	if s.IsReverse {
		s.Before = min(s.Before, key)
	} else {
		s.From = max(s.From, key+"\x00")
	}
	return s
}

// Compare orders two keys as the span does.
func (s Span) Compare(a, b string) int {
	if s.IsReverse {
		return strings.Compare(b, a)
	}
	return strings.Compare(a, b)
}

// Frozen is what a table had at one moment. It is read without a lock.
type Frozen interface {
	// Ascend yields the values and the deletions from a key on, in order.
	Ascend(from string, yield func(Item) bool)
	// ByRevision lists the values that have a prefix and are live at a time, in the order of their revisions.
	ByRevision(prefix string, now int64) (count int, at func(index int) Item)
	// Oldest returns the oldest record that may have one of its values; 0 for none.
	Oldest() uint64
}

// Older returns the older of two records, of which 0 stands for none.
func Older(a, b uint64) uint64 {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}
