package cluster

import (
	"slices"
	"sync"
	"time"
)

// maxSpans bounds the terms that a node remembers.
const maxSpans = 128

// termSpan describes the entries of one term that a node has applied: their indexes, and the state's times at them. A
// voter with a reverted disk can vote twice in a term, so only the times distinguish the entries of two such leaders.
type termSpan struct {
	Term  uint64 `json:"term"`
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
	From  int64  `json:"from"`
	Until int64  `json:"until"`
}

// termSpans is what a node remembers of entries that have left its log. The spans have no gap but for the entries that
// Raft writes at the start of a term. The identity file keeps them across a restart.
type termSpans struct {
	mu   sync.Mutex
	list []termSpan
}

// nanoseconds is [time.Time.UnixNano] with 0 for the zero time.
func nanoseconds(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

func (t *termSpans) get() []termSpan {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.list)
}

func (t *termSpans) set(list []termSpan) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.list = slices.Clone(list)
}

// add records the span of the next entry that was applied.
func (t *termSpans) add(next termSpan) {
	t.mu.Lock()
	defer t.mu.Unlock()

	last := len(t.list) - 1
	switch {
	case last >= 0 && next.Last <= t.list[last].Last:
	case last >= 0 && next.Term == t.list[last].Term:
		t.list[last].Last, t.list[last].Until = next.Last, max(t.list[last].Until, next.Until)
	default:
		t.list = append(t.list, next)
		t.list = t.list[max(0, len(t.list)-maxSpans):]
	}
}

// endAt drops what follows an entry at which the state was replaced. If the spans do not lead to it, it drops them all.
func (t *termSpans) endAt(e entryID) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if findInSpans(t.list, e) != entryPresent {
		t.list = nil
		return
	}
	t.list = slices.DeleteFunc(t.list, func(s termSpan) bool { return s.Term > e.Term })
	t.list[len(t.list)-1].Last = e.Index
}

// findInSpans reports whether a command's entry is among those that the spans describe.
func findInSpans(list []termSpan, e entryID) finding {
	if len(list) == 0 || e.Index < list[0].First || e.Index > list[len(list)-1].Last {
		return entryUnknown
	}

	at := slices.IndexFunc(list, func(s termSpan) bool { return s.Term == e.Term && s.First <= e.Index && e.Index <= s.Last })
	switch {
	case at < 0:
		return entryMissing
	case e.Time < list[at].From || e.Time > list[at].Until:
		return entryDiffers
	}
	return entryPresent
}
