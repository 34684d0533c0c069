package store

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	callFresh = "shard-fresh"
	// freshTimeout is how long a leader may take to bring another store up to date.
	freshTimeout = 500 * time.Millisecond
	freshPause   = time.Millisecond
)

// freshness is that this store has had everything at a time which the leader of some shards had acknowledged. It
// holds for the shards that have not changed hands since the state had a revision.
type freshness struct {
	at       time.Time
	revision uint64
}

// weakReader serves reads from this store's replicas. It tracks their freshness by the node that leads them.
type weakReader struct {
	e *engine

	mu     sync.Mutex
	byNode map[string]freshness
	asking map[string]chan struct{}
}

// GetWeak reads a value from the replica on this node, if there is one, and returns how old it may be. If that is more
// than maxStale it asks the leader.
func (s *Store) GetWeak(ctx context.Context, keyspace, key string, maxStale time.Duration) (v Value, age time.Duration, err error) {
	if e := s.engine.Load(); e != nil {
		st := s.cfg.Cluster.State()
		if k, has := st.Keyspaces.Get(keyspace); has && k.IsStored() && !k.Multi() {
			r := &request{op: opGet, key: key}
			if _, err := s.address(st, k, r); err != nil {
				return v, 0, err
			}
			if entry, age, ok := e.weak.read(ctx, r, maxStale); ok && entry != nil {
				return valueOf(entry), age, nil
			} else if ok {
				return v, age, nil
			}
		}
	}
	k, err := s.Keyspace(ctx, keyspace)
	if err == nil && k.Multi() {
		err = errNotOffered(k, "maxStale")
	}
	if err != nil {
		return v, 0, err
	}
	v, err = s.Get(ctx, keyspace, key)
	return v, 0, err
}

// read returns a value from this store's replica of a shard, if that is fresh enough or can be made so.
func (w *weakReader) read(ctx context.Context, r *request, maxStale time.Duration) (entry *Entry, age time.Duration, ok bool) {
	s := w.e.shard(r.id)
	if s == nil {
		return nil, 0, false
	}
	for range 2 {
		s.mu.Lock()
		row := s.Row()
		leader := w.e.seen.Load().NodeWith(row.Leader)
		f := w.freshnessOf(leader)
		value, exists := s.Items().Committed(r.key)
		isStaged := s.isStaged() // this store has not seen the switch yet
		s.mu.Unlock()
		if isStaged {
			return nil, 0, false
		}
		if age = time.Since(f.at); slices.Contains(row.InSync, w.e.number) && row.Version <= f.revision && age <= maxStale {
			if !exists || !value.IsLive(w.e.cluster.Now().UnixMilli()) {
				return nil, age, true
			}

			loaded, err := w.e.load(ctx, s.loggedID(), []item{value})
			if err != nil {
				return nil, 0, false
			}
			return loaded[0], age, true
		}
		if leader == "" || !slices.Contains(row.InSync, w.e.number) || !w.refresh(ctx, leader) {
			return nil, 0, false
		}
	}
	return nil, 0, false
}

func (w *weakReader) freshnessOf(node string) freshness {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.byNode[node]
}

// refresh has a leader bring this store up to date. Readers that come at the same time share that.
func (w *weakReader) refresh(ctx context.Context, leader string) bool {
	w.mu.Lock()
	done := w.asking[leader]
	if done == nil {
		done = make(chan struct{})
		w.asking[leader] = done
		runs := w.e.wg.Go(func() {
			defer close(done)
			at := time.Now()
			revision, err := w.askFresh(w.e.ctx, leader)
			w.mu.Lock()
			defer w.mu.Unlock()
			delete(w.asking, leader)
			if err == nil {
				w.byNode[leader] = freshness{at, revision}
			}
		})
		if !runs { // the store is being closed
			delete(w.asking, leader)
			close(done)
		}
	}
	w.mu.Unlock()
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// askFresh returns the revision by which a leader has brought this store up to date, once all shards here know it.
func (w *weakReader) askFresh(ctx context.Context, leader string) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, freshTimeout)
	defer cancel()
	answer, err := w.e.cluster.CallData(ctx, leader, callFresh, binary.AppendUvarint(nil, w.e.number))
	if err != nil {
		return 0, err
	}
	in := replica.Reader{B: answer}
	index, revision := in.Uint(), in.Uint()
	if in.Bad {
		return 0, errors.New("cannot decode response")
	}
	st, err := w.e.cluster.WaitIndex(ctx, index)
	if err != nil {
		return 0, err
	}
	return revision, w.e.see(st)
}

// serveFresh brings another store up to date: it returns when that knows all that was committed when the
// request came, in the shards that this store leads.
func (s *Store) serveFresh(ctx context.Context, raw []byte) ([]byte, error) {
	in := replica.Reader{B: raw}
	store := in.Uint()
	e := s.engine.Load()
	if e == nil || in.Bad {
		return nil, errClosed()
	}
	st, err := e.cluster.StrongState(ctx)
	if err == nil {
		err = e.see(st) // this store leads what it leads by this state
	}
	if err != nil {
		return nil, err
	}
	seen := e.seen.Load()
	revision := seen.Revision()
	lacking, changed := map[*shard]replica.Number{}, false
	e.each(func(s *shard) {
		row := s.Row() // by the revision, this store may have led a shard whose row has changed, or that it has given up
		changed = changed || row.Version > revision || row.Leader == e.number && !s.Leads()
		if s.Leads() && slices.Contains(s.Row().InSync, store) {
			if due, told := s.Told(store); told < due {
				lacking[s] = due
				e.inform(s, store)
			}
		}
	})
	for s, due := range lacking {
		for told := replica.Number(0); told < due && !changed; {
			if !async.Sleep(ctx, freshPause) {
				return nil, ctx.Err()
			}
			s.mu.Lock()
			if changed = !s.Leads(); !changed {
				_, told = s.Told(store)
			}
			s.mu.Unlock()
		}
	}
	if changed {
		return nil, fsm.Errorf(fsm.Unavailable, "", "", "the store is transferring shards")
	}
	return binary.AppendUvarint(binary.AppendUvarint(nil, seen.Index()), revision), nil
}

// inform sends a store what it does not know of a shard. The caller has the shard's lock.
func (e *engine) inform(s *shard, store uint64) {
	s.hurryNotice()
	if node := e.seen.Load().NodeWith(store); node != "" {
		e.link(node, s.urgent(store)).add(s)
	}
}
