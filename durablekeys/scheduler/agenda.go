package scheduler

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// Agenda has a bookmark in each index that may have work. The scheduler has found all work before it. So work that is not
// due costs nothing, and a new leader has nothing to load. Its methods may be called under a shard's lock.
type Agenda struct {
	wake chan struct{}

	mu      sync.Mutex
	byGroup map[string]bookmarks
}

// Everything stands for the beginnings of all indexes of a shard.
const Everything entries.Position = "*"

// index is the order of one kind of work in a shard.
type index struct {
	shard  replica.ID
	letter byte
}

// bookmark is where a search begins.
type bookmark struct {
	shard    replica.ID
	position entries.Position
}

func (b bookmark) index() index { return index{b.shard, b.position.Index()} }

// bookmarks has at most one for each index.
type bookmarks map[index]bookmark

// add moves an index's bookmark back, and reports whether it was further on.
func (all bookmarks) add(b bookmark) (isEarlier bool) {
	known, exists := all[b.index()]
	if isEarlier = !exists || b.position < known.position; isEarlier {
		all[b.index()] = b
	}
	return isEarlier
}

// first returns the bookmark that is due first, of those that a function accepts.
func (all bookmarks) first(accepts func(bookmark) bool) (first bookmark, exists bool) {
	for _, b := range all {
		if (!exists || b.position.IsBefore(first.position)) && accepts(b) {
			first, exists = b, true
		}
	}
	return first, exists
}

// NewAgenda returns an empty agenda.
func NewAgenda() *Agenda {
	return &Agenda{wake: make(chan struct{}, 1), byGroup: map[string]bookmarks{}}
}

// Note says that a shard may have work from a position on.
func (a *Agenda) Note(group string, shard replica.ID, p entries.Position) {
	if a.add(group, bookmark{shard, p}) {
		a.Wake()
	}
}

// Wake has the scheduler look at the agenda, and at the cluster's state, again.
func (a *Agenda) Wake() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// Forget drops the bookmarks of shards that no longer exist.
func (a *Agenda) Forget(isGone func(replica.ID) bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for group, all := range a.byGroup {
		maps.DeleteFunc(all, func(i index, _ bookmark) bool { return isGone(i.shard) })
		if len(all) == 0 {
			delete(a.byGroup, group)
		}
	}
}

func (a *Agenda) add(group string, b bookmark) (isEarlier bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.byGroup[group] == nil {
		a.byGroup[group] = bookmarks{}
	}
	return a.byGroup[group].add(b)
}

func (a *Agenda) groups() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Sorted(maps.Keys(a.byGroup))
}

// take is [bookmarks.first] for a group, and removes the bookmark if it is due. Its shard is searched after the removal, so
// work that the search misses makes a new bookmark.
func (a *Agenda) take(group string, now time.Time, accepts func(bookmark) bool) (first bookmark, exists bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	first, exists = a.byGroup[group].first(accepts)
	if exists && !first.position.Time().After(now) {
		delete(a.byGroup[group], first.index())
	}
	return first, exists
}
