package replica

import (
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/sharding/keytree"
	"github.com/pacelinehq/paceline/sharding/logged"
)

// ScanNewestValues yields the newest values that have a prefix, from a key on, in order. They may never be committed. Its cost
// does not depend on the committed deletions between them.
//
// What it has yielded is final once the entry restsOn is committed: that covers the values, and the deletions that it has passed.
func (v items) ScanNewestValues(from, prefix string, yield func(item) bool) (restsOn uint64) {
	hasPassed := v.r.table.keys.AscendValues(from, func(ref keytree.Ref) bool {
		if !ref.HasPrefix(prefix) {
			return false
		}

		restsOn = max(restsOn, ref.Number())
		return yield(unpack(ref))
	})

	if hasPassed {
		deletion := v.r.table.newestPending(func(e *Entry) bool { return e.Deleted && strings.HasPrefix(e.Key, prefix) })
		restsOn = max(restsOn, uint64(deletion))
	}
	return restsOn
}

// ScanNewestSpan is [items.ScanNewestValues] for a span. It copies no value outside the span.
func (v items) ScanNewestSpan(span logged.Span, yield func(item) bool) (restsOn uint64) {
	isStopped, last := false, ""
	t := v.r.table
	t.scanSpan(span, func(i item) bool {
		last = i.Key
		isStopped = !yield(i)
		return !isStopped
	})

	return uint64(t.newestPending(func(e *Entry) bool {
		isUnseen := isStopped && span.Compare(e.Key, last) > 0
		return span.Has(e.Key) && !isUnseen
	}))
}

// ScanSpan yields the values of a span, in its order.
func (f Frozen) ScanSpan(span logged.Span, yield func(item) bool) { f.table.scanSpan(span, yield) }

func (t *table) scanSpan(span logged.Span, yield func(item) bool) {
	if span.IsReverse {
		t.keys.DescendValues(span.Before, func(ref keytree.Ref) bool { return !ref.IsBefore(span.From) && yield(unpack(ref)) })
	} else {
		t.keys.AscendValues(span.From, func(ref keytree.Ref) bool { return ref.IsBefore(span.Before) && yield(unpack(ref)) })
	}
}

// CountSpan returns the number of the newest values in a span. It is final once the entry restsOn is committed.
func (r *Replica) CountSpan(span logged.Span) (count int, restsOn Number) {
	if span.From >= span.Before {
		return 0, 0
	}
	return r.CountNewest(span.From, span.Before), r.table.newestPending(func(e *Entry) bool { return span.Has(e.Key) })
}

// newestPending returns the newest entry that matches, and is not known to be committed; 0 for none.
func (t *table) newestPending(matches func(*Entry) bool) Number {
	for _, e := range slices.Backward(t.after(t.known)) {
		if matches(e) {
			return e.Number
		}
	}
	return 0
}
