package store

import (
	"sync"
	"sync/atomic"
	"time"
)

// watchLife is how long a store keeps a watch that no waiter renews.
const watchLife = 3 * renewEvery

// watches records which nodes have waiters for the keys that this store serves; see [Store.Await].
type watches struct {
	// inUse spares writes the lock while nobody waits.
	inUse atomic.Bool

	mu    sync.Mutex
	byKey map[watchedKey]*keyWatch
}

type keyWatch struct {
	nodes  map[string]bool
	expiry *time.Timer
}

// add records or renews a node's watch.
func (w *watches) add(key watchedKey, node string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.byKey == nil {
		w.byKey = map[watchedKey]*keyWatch{}
	}
	watch := w.byKey[key]
	if watch == nil {
		watch = &keyWatch{nodes: map[string]bool{}, expiry: time.AfterFunc(watchLife, func() { w.take(key) })}
		w.byKey[key] = watch
	}

	watch.nodes[node] = true
	watch.expiry.Reset(watchLife)
	w.inUse.Store(true)
}

// take ends the watches of a key, and returns their nodes.
func (w *watches) take(key watchedKey) (nodes map[string]bool) {
	if !w.inUse.Load() {
		return nil
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	watch := w.byKey[key]
	if watch == nil {
		return nil
	}

	watch.expiry.Stop()
	delete(w.byKey, key)
	w.inUse.Store(len(w.byKey) > 0)
	return watch.nodes
}
