package eventapi

import (
	"context"
	"slices"
	"sort"
	"sync"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/internal/async"
)

// hub keeps the last change sets, once for all readers. Events are derived from them only when somebody reads. A reader holds a
// position, not a queue, so a slow one gets a reset event and costs the others nothing.
type hub struct {
	cluster api.Cluster
	kinds   api.Kinds
	notify  func(fsm.ChangeSet) // called first, so that an event is never ahead of a service or a revoked token

	mu      sync.Mutex
	sets    []fsm.ChangeSet // ascending by index
	changes int             // in sets
	floor   uint64          // events at or before this index may be missing
	news    async.Signal    // fired when something was added
}

// run follows the cluster until ctx ends.
func (h *hub) run(ctx context.Context) {
	from := uint64(0) // as much as the cluster remembers
	for ctx.Err() == nil {
		for set, err := range h.cluster.Watch(ctx, from) {
			if err != nil {
				break
			}
			from = set.Index
			h.add(set)
		}
		if ctx.Err() != nil || !async.Sleep(ctx, limits.HubBackoff) {
			return
		}
		// The cluster does not remember as far back: what came between is lost.
		if at := h.cluster.State().Index(); at > from {
			from = at
			h.forget(from)
		}
	}
}

// add appends a change set, drops the oldest, and wakes the readers.
func (h *hub) add(set fsm.ChangeSet) {
	h.notify(set)
	// Sessions change all the time and are no news: kept, they would push out
	// what is. The number of an event does not depend on them.
	set.Changes = slices.DeleteFunc(slices.Clone(set.Changes), func(c fsm.Change) bool { return unheard(h.kinds, c) })
	if len(set.Changes) == 0 && !set.Reset {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sets = append(h.sets, set)
	h.changes += len(set.Changes)
	drop := 0
	for drop < len(h.sets)-1 && (len(h.sets)-drop > limits.EventSetsKept || h.changes > limits.EventChangesKept) {
		h.changes -= len(h.sets[drop].Changes)
		h.floor = h.sets[drop].Index
		h.sets[drop] = fsm.ChangeSet{}
		drop++
	}
	h.sets = h.sets[drop:]
	h.news.Fire()
}

// forget marks a hole in what is known: nothing up to index is complete.
func (h *hub) forget(index uint64) {
	h.notify(fsm.ChangeSet{Reset: true, Index: index})
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sets, h.changes, h.floor = nil, 0, index
	h.news.Fire()
}

// end is the place after everything that is known, and the index below which
// nothing is.
func (h *hub) end() place {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n := len(h.sets); n > 0 {
		return place{h.sets[n-1].Index, len(EventsOf(h.kinds, h.sets[n-1]))}
	}
	return place{index: h.floor}
}

// after returns the change sets that may hold events after a place; lagged
// says that some are missing. With none, news is closed when there are.
func (h *hub) after(p place) (sets []fsm.ChangeSet, lagged bool, news <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if p.index < h.floor {
		return nil, true, nil
	}
	i := sort.Search(len(h.sets), func(i int) bool { return h.sets[i].Index >= p.index })
	return slices.Clone(h.sets[i:min(len(h.sets), i+limits.MaxSetsAtOnce)]), false, h.news.Wait()
}

// reaches reports whether the known change sets go back to a cursor, and are of the same
// history: no entry up to its index is newer than its time.
func (h *hub) reaches(at stateCursor) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := sort.Search(len(h.sets), func(i int) bool { return h.sets[i].Index > at.index })
	return i > 0 && h.sets[i-1].Time.UnixMilli() <= at.milli
}

// recent returns the known change sets, oldest first.
func (h *hub) recent() []fsm.ChangeSet {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.sets)
}

// lagged returns the event for a reader that has missed some.
func lagged(at place) client.Event {
	return client.Event{
		ID: eventID(at.index, at.n), Index: at.index, Type: client.EventReset,
		Message: "earlier events are no longer available on this node; reload any cached state",
	}
}
