package sim

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
)

// The bugs of listeners.
const (
	// BugEarlyPublish: a poll returns publications before their commit.
	BugEarlyPublish Bug = "a publication does not wait for its commit"
	// BugGapAfterLeader: only the node that has run a turn has its frames, so the next leader passes over those that were not fetched.
	BugGapAfterLeader Bug = "a new leader skips publications"
	// BugLostClosing: the walks find no listeners, so those of a dead machine never end.
	BugLostClosing Bug = "a closing turn is lost"
	// BugUncountedFrame: some frames do not store their number, so a repeat takes effect again.
	BugUncountedFrame Bug = "a frame takes effect twice"
)

func listenerBugs() []Bug {
	return []Bug{BugEarlyPublish, BugGapAfterLeader, BugLostClosing, BugUncountedFrame}
}

// hasListeners reports whether a run has listeners. Any other bug is left to its own checks.
func (t *turnLoad) hasListeners() bool {
	return t.w.opt.Bug == BugNone || slices.Contains(listenerBugs(), t.w.opt.Bug)
}

// plantInListeners returns a process's store with the planted bug of listeners, if there is one.
func (t *turnLoad) plantInListeners(s turns.Store) turns.Store {
	if slices.Contains(listenerBugs(), t.w.opt.Bug) {
		return &buggyListenerStore{Store: s, bug: t.w.opt.Bug}
	}
	return s
}

type buggyListenerStore struct {
	turns.Store
	bug Bug
	// published has the names of the publications that this process has written.
	published sync.Map
}

// Apply implements [turns.Store].
func (b *buggyListenerStore) Apply(ctx context.Context, original *turns.Step) (turns.Pending, error) {
	step := *original
	shard := &buggyListenerShard{store: b}
	step.Run = func(s entries.Shard, now time.Time) (entries.Result, error) {
		shard.Shard = s
		return original.Run(shard, now)
	}

	pending, err := b.Store.Apply(ctx, &step)
	if pending != nil && b.bug == BugEarlyPublish && shard.readsPublication {
		pending = waitingWith(pending, func(context.Context) error { return nil })
	}
	return pending, err
}

// buggyListenerShard is one transaction with such a bug. The names of publications begin with x, and those of listeners with l.
type buggyListenerShard struct {
	entries.Shard
	store            *buggyListenerStore
	readsPublication bool
}

// Get implements [entries.Shard].
func (b *buggyListenerShard) Get(name string) (string, bool) {
	value, exists := b.Shard.Get(name)
	if !exists || name[0] != 'x' {
		return value, exists
	}

	b.readsPublication = true
	if _, isOwn := b.store.published.Load(name); b.store.bug == BugGapAfterLeader && !isOwn {
		const linkSize, noContent = 24, "\x00\x00\x00" // the link to the one before stays, so the entry sees no gap
		value = value[:linkSize] + noContent
	}
	return value, true
}

// PutUntil implements [entries.Shard].
func (b *buggyListenerShard) PutUntil(name, value string, expires int64) {
	if name[0] == 'x' {
		b.store.published.Store(name, true)
	}
	b.Shard.PutUntil(name, value, expires)
}

// Put implements [entries.Shard].
func (b *buggyListenerShard) Put(name, value string) {
	if b.store.bug == BugUncountedFrame && name[0] == 'l' {
		_, exists := b.Shard.Get(name)
		if staysOpen := value[0] == 0; exists && staysOpen && oneIn(2) {
			return
		}
	}
	b.Shard.Put(name, value)
}

// Scan implements [entries.Shard].
func (b *buggyListenerShard) Scan(from, prefix string, yield func(name, value string) bool) {
	if isWalk := prefix == "l{"; !isWalk || b.store.bug != BugLostClosing {
		b.Shard.Scan(from, prefix, yield)
	}
}
