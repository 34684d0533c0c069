package alarms

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/durablekeys/entries"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// Agenda has bookmarks in each shard that may have alarms. Every alarm before a shard's bookmarks is being delivered.
//
// A shard's main bookmark moves on with the time. An alarm that it passes, and that cannot be delivered yet, leaves a
// bookmark of its lane behind. So an owner without capacity keeps its place, and holds up no other.
type Agenda struct {
	wake chan struct{}

	mu      sync.Mutex
	byGroup map[string]map[cursor]bookmark
}

// mainLane is that of a shard's main bookmark.
const mainLane lane = -1

// cursor names a bookmark.
type cursor struct {
	shard replica.ID
	lane  lane
}

type bookmark struct {
	cursor
	position entries.Position
	// at is the position's time, and notBefore the end of a pause after trouble with the shard.
	at, notBefore time.Time
}

func (b bookmark) due() time.Time {
	if b.notBefore.After(b.at) {
		return b.notBefore
	}
	return b.at
}

// NewAgenda returns an empty agenda.
func NewAgenda() *Agenda {
	return &Agenda{wake: make(chan struct{}, 1), byGroup: map[string]map[cursor]bookmark{}}
}

// Note says that a shard may have alarms from a position on. It may be called under the shard's lock.
func (a *Agenda) Note(group string, shard replica.ID, p entries.Position) {
	if a.mark(group, cursor{shard, mainLane}, p, time.Time{}) {
		a.Wake()
	}
}

// Wake has the deliverer look at the agenda, and at the cluster's state, again.
func (a *Agenda) Wake() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// mark moves a bookmark back to a position, and reports whether it was behind it. A lane needs no bookmark where
// the main one has yet to come.
func (a *Agenda) mark(group string, c cursor, p entries.Position, notBefore time.Time) (isEarlier bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.markLocked(group, c, p, notBefore)
}

func (a *Agenda) markLocked(group string, c cursor, p entries.Position, notBefore time.Time) (isEarlier bool) {
	if a.byGroup[group] == nil {
		a.byGroup[group] = map[cursor]bookmark{}
	}

	main, hasMain := a.byGroup[group][cursor{c.shard, mainLane}]
	if c.lane != mainLane && hasMain && main.position <= p {
		c = main.cursor
	}

	b, exists := a.byGroup[group][c]
	if isEarlier = !exists || p < b.position; isEarlier {
		b.cursor, b.position, b.at = c, p, p.Time()
	}
	if notBefore.After(b.notBefore) {
		b.notBefore = notBefore
	}
	a.byGroup[group][c] = b
	return isEarlier
}

// advanceLanes moves the lanes' bookmarks that a search has reached to its end, which is "" at the end of the shard. A
// search returns the alarms of all lanes, so each lane would otherwise repeat it.
func (a *Agenda) advanceLanes(group string, shard replica.ID, from, end entries.Position) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for c, b := range a.byGroup[group] {
		isReached := c.shard == shard && b.position >= from && (end == "" || b.position < end)
		if !isReached || c.lane == mainLane { // which may be the note of an alarm that the search has missed
			continue
		}

		delete(a.byGroup[group], c)
		if end != "" {
			a.markLocked(group, c, end, b.notBefore)
		}
	}
}

// Forget drops the bookmarks of shards that no longer exist.
func (a *Agenda) Forget(isGone func(replica.ID) bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for group, shards := range a.byGroup {
		maps.DeleteFunc(shards, func(c cursor, _ bookmark) bool { return isGone(c.shard) })
		if len(shards) == 0 {
			delete(a.byGroup, group)
		}
	}
}

// Groups returns the groups that have bookmarks.
func (a *Agenda) Groups() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Sorted(maps.Keys(a.byGroup))
}

// take returns the bookmark of a group that is due first, leaving out the lanes that are blocked, and removes it if it is
// due now. Its shard is searched after the removal, so an alarm that the search misses makes a new bookmark.
func (a *Agenda) take(group string, now time.Time, isBlocked func(lane) bool) (first bookmark, exists bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, b := range a.byGroup[group] {
		isFirst := !exists || b.due().Before(first.due())
		if isFirst && (b.lane == mainLane || !isBlocked(b.lane)) {
			first, exists = b, true
		}
	}
	if exists && !first.due().After(now) {
		delete(a.byGroup[group], first.cursor)
	}
	return first, exists
}

// Woken gets a token after [Agenda.Wake].
func (a *Agenda) Woken() <-chan struct{} { return a.wake }

// Take is for an agenda without lanes. It returns a group's first bookmark with its time, and removes it if that has come.
func (a *Agenda) Take(group string, now time.Time) (shard replica.ID, p entries.Position, due time.Time, exists bool) {
	b, exists := a.take(group, now, func(lane) bool { return false })
	return b.shard, b.position, b.due(), exists
}

// Postpone is [Agenda.Note] for a shard that is not to be searched before a time.
func (a *Agenda) Postpone(group string, shard replica.ID, p entries.Position, notBefore time.Time) {
	a.mark(group, cursor{shard, mainLane}, p, notBefore)
	a.Wake()
}

// overdue returns the bookmarks of a group that have an alarm's time before now.
func (a *Agenda) overdue(group string, now time.Time) (list []bookmark) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, b := range a.byGroup[group] {
		if b.at.UnixMilli() > 0 && b.at.Before(now) {
			list = append(list, b)
		}
	}
	return list
}
