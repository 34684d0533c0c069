package listeners

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

// keyID is a key of a group.
type keyID struct{ group, key string }

// subscription is what a leader remembers of one poller.
type subscription struct {
	group string
	// number is that of its last poll, and polledAt when the last poll or watch came.
	number   uint64
	polledAt time.Time
	keys     map[string]*subscribedKey
	// woken has the keys that may have news.
	woken    map[string]bool
	isNudged bool
	signal   chan struct{}

	// These are from its last full poll.
	anyKey    string
	placement placement
	listeners []string
	// watches has the signals of the waiting watches that name it.
	watches []chan struct{}
	// isIdle says that a watch has named it since its last poll, and wasWatched that one has since the last walk.
	isIdle, wasWatched bool
}

type subscribedKey struct {
	cursors []durablekeys.Cursor
	// shown is the progress that waits for the next poll, and has shownBytes.
	shown      []progress
	shownBytes int
}

// notify signals its poll and its watches. The caller has the lock.
func (s *subscription) notify() {
	raise(s.signal)
	for _, signal := range s.watches {
		raise(signal)
	}
}

func raise(signal chan struct{}) {
	select {
	case signal <- struct{}{}:
	default:
	}
}

// subscriptions has those of one leader. A shard's lock is never taken under its own.
type subscriptions struct {
	mu       sync.Mutex
	byPoller map[string]*subscription
	byKey    map[keyID][]*subscription
}

// renew applies a poll to its subscription at a node. It returns nil for one that is delayed, or that builds on an unknown one.
func (all *subscriptions) renew(p *poll, node string) *subscription {
	all.mu.Lock()
	defer all.mu.Unlock()

	if all.byPoller == nil {
		all.byPoller, all.byKey = map[string]*subscription{}, map[keyID][]*subscription{}
	}
	s := all.byPoller[p.Poller]
	if s == nil && p.IsFull {
		s = &subscription{group: p.Group, keys: map[string]*subscribedKey{}, woken: map[string]bool{}, signal: make(chan struct{}, 1)}
		all.byPoller[p.Poller] = s
	}
	if s == nil || p.Number <= s.number || (!p.IsFull && p.Number != s.number+1) {
		return nil
	}
	s.number, s.polledAt = p.Number, time.Now()
	s.isIdle = false

	named := map[string]bool{}
	for _, k := range p.Keys {
		named[string(k.Key)] = true
		all.setCursors(s, string(k.Key), k.Cursors)
	}
	if !p.IsFull {
		return s
	}

	for key := range s.keys {
		if !named[key] {
			all.setCursors(s, key, nil)
		}
	}

	if len(p.Keys) > 0 {
		s.anyKey = string(p.Keys[0].Key)
	}
	s.placement, s.listeners = placement{p.Keyspace, p.Shards, node}, p.Listeners
	return s
}

// setCursors drops a key that has none. The caller has the lock.
func (all *subscriptions) setCursors(s *subscription, key string, cursors []durablekeys.Cursor) {
	id := keyID{s.group, key}
	if len(cursors) == 0 {
		delete(s.keys, key)
		delete(s.woken, key)
		if all.byKey[id] = slices.DeleteFunc(all.byKey[id], func(other *subscription) bool { return other == s }); len(all.byKey[id]) == 0 {
			delete(all.byKey, id)
		}
		return
	}

	if s.keys[key] == nil {
		s.keys[key] = &subscribedKey{}
		all.byKey[id] = append(all.byKey[id], s)
	}
	s.keys[key].cursors, s.woken[key] = cursors, true
}

// wake has all pollers of a key read it again.
func (all *subscriptions) wake(k keyID) {
	all.mu.Lock()
	defer all.mu.Unlock()

	for _, s := range all.byKey[k] {
		s.woken[k.key] = true
		s.notify()
	}
}

// wakeOwn has one poller read a key again.
func (all *subscriptions) wakeOwn(s *subscription, key string) {
	all.mu.Lock()
	defer all.mu.Unlock()

	s.woken[key] = true
	s.notify()
}

// nudge makes a poller's present or next poll return.
func (all *subscriptions) nudge(poller string) {
	all.mu.Lock()
	defer all.mu.Unlock()

	if s := all.byPoller[poller]; s != nil {
		s.isNudged = true
		s.notify()
	}
}

// show keeps progress for the pollers of a key, except for those that have too much waiting.
func (all *subscriptions) show(k keyID, p progress) {
	all.mu.Lock()
	defer all.mu.Unlock()

	for _, s := range all.byKey[k] {
		if key := s.keys[k.key]; key.shownBytes < maxProgress {
			key.shown = append(key.shown, p)
			key.shownBytes += sizeOf(p.Frames)
			s.woken[k.key] = true
			s.notify()
		}
	}
}

// takeWoken returns the keys that may have news for a poll, in a random order, and whether that poll must not wait.
func (all *subscriptions) takeWoken(s *subscription, p *poll) (keys []string, mustReturn bool) {
	all.mu.Lock()
	defer all.mu.Unlock()

	if p.Number != s.number { // its entry has given up on it, so the news and the signal belong to a later poll
		s.notify()
		return nil, true
	}

	keys, mustReturn = slices.Collect(maps.Keys(s.woken)), p.IsFull || s.isNudged
	s.woken, s.isNudged = map[string]bool{}, false
	return keys, mustReturn
}

// takeKey returns a key's cursors, and takes its progress.
func (all *subscriptions) takeKey(s *subscription, key string) ([]durablekeys.Cursor, []progress) {
	all.mu.Lock()
	defer all.mu.Unlock()

	k := s.keys[key]
	if k == nil {
		return nil, nil
	}
	shown := k.shown
	k.shown, k.shownBytes = nil, 0
	return k.cursors, shown
}

// forgetAbsent drops the subscriptions whose pollers have gone elsewhere.
func (all *subscriptions) forgetAbsent() {
	all.mu.Lock()
	defer all.mu.Unlock()

	for poller, s := range all.byPoller {
		if time.Since(s.polledAt) < callTimeout {
			continue
		}
		for key := range s.keys {
			all.setCursors(s, key, nil)
		}
		delete(all.byPoller, poller)
	}
}
