package sim

import (
	"context"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

// The bugs of indexes.
const (
	// BugStaleShard: one shard shows the entries that it had a moment ago, as an index does that is written after its turn.
	BugStaleShard Bug = "a list reads a stale shard"
	// BugLostEntry: some entries are not stored.
	BugLostEntry Bug = "an index entry is lost"
	// BugUnerasedEntry: turns store their entries where an erasure does not find them.
	BugUnerasedEntry Bug = "an index entry outlives its erasure"
)

// indexLag is how far the entries of the stale shard are behind.
const indexLag = 250 * time.Millisecond

func (t *turnLoad) hasIndexBug() bool {
	bug := t.w.opt.Bug
	return bug == BugStaleShard || bug == BugLostEntry || bug == BugUnerasedEntry
}

// hasBookings reports whether a run makes bookings. Any other bug is left to the checks of turns.
func (t *turnLoad) hasBookings() bool { return t.w.opt.Bug == BugNone || t.hasIndexBug() }

// plantInIndex returns a process's store with the planted bug of indexes, if there is one.
func (t *turnLoad) plantInIndex(s turns.Store) turns.Store {
	if t.hasIndexBug() {
		return buggyIndexStore{s, t}
	}
	return s
}

type buggyIndexStore struct {
	turns.Store
	t *turnLoad
}

// Apply implements [turns.Store].
func (b buggyIndexStore) Apply(ctx context.Context, original *turns.Step) (turns.Pending, error) {
	step, shard := *original, &buggyIndex{bug: b.t.w.opt.Bug}
	shard.isStale = shard.bug == BugStaleShard && sharding.Slot(step.Key) < fsm.HashSlots/durableShards
	step.Run = func(s entries.Shard, now time.Time) (entries.Result, error) {
		shard.Shard, shard.late = s, nil
		return original.Run(shard, now)
	}

	pending, err := b.Store.Apply(ctx, &step)
	if err == nil && len(shard.late) > 0 {
		b.t.requests.Go(func() { b.applyLate(step, shard.late) })
	}
	return pending, err
}

// applyLate makes the writes that a step has left out, after a while.
func (b buggyIndexStore) applyLate(step turns.Step, writes []func(entries.Shard)) {
	time.Sleep(indexLag)
	step.Run = func(s entries.Shard, _ time.Time) (entries.Result, error) {
		for _, write := range writes {
			write(s)
		}
		return entries.Result{}, nil
	}
	_, _ = b.Store.Apply(context.Background(), &step) // after a change of the leader, the shard stays stale
}

// buggyIndex is one transaction with a planted bug.
type buggyIndex struct {
	entries.Shard
	bug     Bug
	isStale bool
	// late has the writes that a stale shard has left out.
	late []func(entries.Shard)
}

func isIndexEntry(name string) bool {
	return name >= entries.FirstIndexEntry && name < entries.AfterIndexEntries
}

// storedName returns the name that an entry really gets. With [BugUnerasedEntry], its at ends with a further false.
func (b *buggyIndex) storedName(name string) string {
	if b.bug != BugUnerasedEntry || !isIndexEntry(name) {
		return name
	}
	return strings.Replace(name, "\x01{", "A\x01{", 1)
}

// Put implements [entries.Shard].
func (b *buggyIndex) Put(name, value string) {
	switch {
	case isIndexEntry(name) && b.bug == BugLostEntry && oneIn(20):
	case isIndexEntry(name) && b.isStale:
		b.late = append(b.late, func(s entries.Shard) { s.Put(name, value) })
	default:
		b.Shard.Put(b.storedName(name), value)
	}
}

// Delete implements [entries.Shard].
func (b *buggyIndex) Delete(name string) {
	if isIndexEntry(name) && b.isStale {
		b.late = append(b.late, func(s entries.Shard) { s.Delete(name) })
		return
	}
	b.Shard.Delete(b.storedName(name))
}
