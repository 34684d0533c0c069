package store

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	// renewEvery is how often a waiter repeats its watch. It bounds the delay of a change whose notice is lost or never sent.
	renewEvery = time.Second
	// unwatchedPause is how long a waiter pauses if no store accepts its watch, as during a failover.
	unwatchedPause = 250 * time.Millisecond
)

// watchedKey names a key in all layouts of its keyspace.
type watchedKey struct {
	Keyspace uint64 `json:"keyspace"`
	Key      string `json:"key"`
}

// watchRequest asks the store that serves a key to notify a node of the next write.
type watchRequest struct {
	watchedKey
	Place    uint64 `json:"place"` // of the shard
	Revision uint64 `json:"revision"`
	Node     string `json:"node"`
}

// watchResponse compares the key with the revision of a [watchRequest].
type watchResponse struct {
	HasChanged bool `json:"hasChanged,omitempty"`
	// RenewIn is when to ask again: sooner than usual if the value expires.
	RenewIn time.Duration `json:"renewIn,omitempty"`
}

// Await returns when a key may no longer have a revision, or when ctx ends. The revision 0 stands for no value.
// It may return for nothing, and proves nothing: the caller reads the key to find out.
func (s *Store) Await(ctx context.Context, keyspace, key string, revision uint64) {
	k, exists := s.cfg.Cluster.State().Keyspaces.Get(keyspace)
	if !exists {
		async.Sleep(ctx, unwatchedPause)
		return
	}

	watched := watchedKey{Keyspace: k.ID, Key: key}
	notified, leave := s.waiters.join(watched)
	defer leave()

	for {
		response, err := s.watch(ctx, keyspace, watched, revision)
		if err != nil {
			async.Sleep(ctx, unwatchedPause)
			return
		}
		if response.HasChanged {
			async.Sleep(ctx, heldPause) // the caller's read may disagree, and must not spin
			return
		}

		select {
		case <-time.After(response.RenewIn):
		case <-notified:
			return
		case <-ctx.Done():
			return
		}
	}
}

// watch sends a [watchRequest] to the store that a read of the key would ask first.
func (s *Store) watch(ctx context.Context, keyspace string, watched watchedKey, revision uint64) (response watchResponse, err error) {
	st := s.cfg.Cluster.State()
	k, err := st.Keyspaces.Lookup(keyspace)
	if err != nil {
		return response, err
	}
	read := &request{op: opGet, keyspace: watched.Keyspace, key: watched.Key}
	node, err := s.address(st, k, read)
	if err != nil {
		return response, err
	}
	if node == "" {
		return response, ErrNotSent
	}

	request := watchRequest{watchedKey: watched, Place: read.id.Place(), Revision: revision, Node: s.cfg.Node}
	ctx, cancel := context.WithTimeout(ctx, readAttempt)
	defer cancel()
	return callWatch.Ask(ctx, s.cfg.Cluster.Call, node, request)
}

// serveWatch records a watch, and then looks at the key. In that order, a write is either seen or announced.
func (s *Store) serveWatch(ctx context.Context, r watchRequest) (watchResponse, error) {
	e := s.engine.Load()
	if e == nil {
		return watchResponse{}, errClosed()
	}

	e.watches.add(r.watchedKey, r.Node)
	shard := e.shard(replica.IDAt(r.Keyspace, r.Place))
	if shard == nil || !shard.lockToList(ctx) {
		return watchResponse{}, errClosed()
	}
	tx := shard.begin(e.cluster.Now(), true)
	value, exists := tx.find(r.Key)
	shard.mu.Unlock()

	response := watchResponse{HasChanged: r.Revision != 0, RenewIn: renewEvery}
	if exists {
		response.HasChanged = value.Revision() != r.Revision
	}
	if exists && value.At != 0 {
		response.RenewIn = time.Duration(min(value.At-tx.now, renewEvery.Milliseconds())) * time.Millisecond
	}
	return response, nil
}

// announce notifies the nodes that watch the keys of committed writes, and ends those watches.
func (e *engine) announce(keyspace uint64, writes []*Entry) {
	for _, write := range writes {
		watched := watchedKey{Keyspace: keyspace, Key: write.Key}
		for node := range e.watches.take(watched) {
			e.wg.Go(func() { e.notify(node, watched) })
		}
	}
}

func (e *engine) notify(node string, watched watchedKey) {
	ctx, cancel := context.WithTimeout(e.ctx, renewEvery)
	defer cancel()
	_, _ = callChanged.Ask(ctx, e.cluster.Call, node, watched) // the waiter's next renewal makes up for a lost notice
}

func (s *Store) serveChanged(_ context.Context, watched watchedKey) (rpc.None, error) {
	s.waiters.wake(watched)
	return rpc.None{}, nil
}

// waiters are the calls of [Store.Await] on this node.
type waiters struct {
	mu    sync.Mutex
	byKey map[watchedKey]*waiterGroup
}

// waiterGroup are the waiters of one key.
type waiterGroup struct {
	count   int
	changed async.Signal
}

// join returns a channel that is closed at the key's next notice.
func (w *waiters) join(key watchedKey) (notified <-chan struct{}, leave func()) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.byKey == nil {
		w.byKey = map[watchedKey]*waiterGroup{}
	}
	group := w.byKey[key]
	if group == nil {
		group = &waiterGroup{}
		w.byKey[key] = group
	}
	group.count++

	return group.changed.Wait(), func() {
		w.mu.Lock()
		defer w.mu.Unlock()

		group.count--
		if group.count == 0 {
			delete(w.byKey, key)
		}
	}
}

func (w *waiters) wake(key watchedKey) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if group := w.byKey[key]; group != nil {
		group.changed.Fire()
	}
}
