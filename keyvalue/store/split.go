package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	// holdTimeout is how long leaders take no writes for a split that does not come.
	holdTimeout = time.Second
	// splitPause is the least time after a split that could not be made, in which writes go on.
	splitPause = 500 * time.Millisecond
)

// split divides what this store has of shards that were split since. No data moves: the log gets one small record for each.
func (e *engine) split(k *fsm.Keyspace) {
	var old []*shard
	e.each(func(s *shard) {
		if s.id.Keyspace != k.ID || s.id.Generation != k.Generation {
			return
		}
		if _, parts := s.id.In(k); parts > 1 {
			old = append(old, s)
		}
	})
	for _, s := range old {
		s.mu.Lock()
		if _, high := s.Has(); high == 0 && !s.IsUnchecked() {
			s.Retire()
			s.recount()
			e.drop(s.id)
		} else {
			s.keepClockForParts()
			c := replica.Split(s.id, k)
			e.divide(s, c.Parts(s.id), func(to []*replica.Replica) { s.Split(c, to) })
		}
		s.mu.Unlock()
	}
}

// divide has split give the content of a shard, whose lock the caller has, to its parts. They need what the log has of it.
func (e *engine) divide(s *shard, ids []replica.ID, split func([]*replica.Replica)) {
	parts, to := make([]*shard, len(ids)), make([]*replica.Replica, len(ids))
	for n, id := range ids {
		parts[n] = e.make(id)
		parts[n].mu.Lock()
		to[n] = parts[n].Replica
	}
	split(to)
	for _, p := range parts {
		p.needs.Table = cmp.Or(s.needs.Table, p.needs.Table) // what the whole shard needs is the oldest
		p.inherited = s.inherited
		p.recount()
		p.mu.Unlock()
	}
	s.recount()
	e.drop(s.id)
}

// replaced reports whether a shard is of a finer division than a keyspace has, and others have its keys. The cluster has then lost
// a split with the end of its log. Until somebody was appointed again, this may be the only good copy.
func replaced(st *fsm.State, k *fsm.Keyspace, id replica.ID) bool {
	first, parts := id.In(k)
	if parts > 0 {
		return false
	}
	row, _ := st.ReplicasAt(k.Name, first)
	return len(row.InSync) > 0
}

func (e *engine) drop(id replica.ID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.shards, id)
}

// Split divides the shards of a keyspace until there are so many, while all of them serve. It waits until each has a leader,
// and the followers in sync have caught up with that leader.
func (s *Store) Split(ctx context.Context, keyspace string, shards int) (*fsm.Keyspace, error) {
	var obstacle error // of the last attempt that was not cut short by ctx
	for {
		st, err := s.cfg.Cluster.StrongState(ctx)
		if obstacle != nil && ctx.Err() != nil {
			return nil, obstacle
		}
		if err != nil {
			return nil, err
		}
		k, err := st.Keyspaces.Lookup(keyspace)
		if err != nil {
			return nil, err
		}
		if err := k.CheckSplit(shards); err != nil || k.Shards == shards {
			return k, err
		}
		began := time.Now()
		seen, err := s.holdWrites(ctx, st, k)
		if err == nil {
			obstacle = nil
			k, err = s.split(ctx, keyspace, shards, seen)
		}
		if kind := fsm.KindOf(err); err == nil || kind != fsm.StaleRevision && kind != fsm.Unavailable {
			return k, err
		}
		if obstacle == nil || ctx.Err() == nil {
			obstacle = err
		}
		held := min(time.Since(began), holdTimeout)
		if !async.Sleep(ctx, max(splitPause, 2*held)) { // writes go on for longer than they were held
			return nil, obstacle
		}
	}
}

func (s *Store) split(ctx context.Context, keyspace string, shards int, seen uint64) (*fsm.Keyspace, error) {
	res, err := s.cfg.Cluster.Propose(ctx, fsm.SplitShards{Keyspace: keyspace, Shards: shards, Seen: seen})
	if err != nil {
		return nil, err
	}
	k, _ := res.Value.(*fsm.Keyspace)
	return k, nil
}

// holdWrites has the leaders of a keyspace's shards take no writes until their shards change, and returns the revision of
// a state by which all of them do so.
func (s *Store) holdWrites(ctx context.Context, st *fsm.State, k *fsm.Keyspace) (seen uint64, err error) {
	nodes := map[string]bool{}
	for n, row := range st.ReplicasOf(k.Name) {
		node := st.NodeWith(row.Leader)
		if nodes[node] = true; node == "" && row.Epoch != 0 {
			return 0, errLeaderless(k, n)
		}
	}
	delete(nodes, "") // nobody has had these shards yet
	if err := s.prepareSplit(ctx, nodes, k); err != nil {
		return 0, err
	}

	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	seen = st.Revision()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for node := range nodes {
		wg.Go(func() {
			answer, failed := callHold.Ask(ctx, s.cfg.Cluster.Call, node, k.ID)
			in := replica.Reader{B: answer}
			by := in.Uint()
			mu.Lock()
			defer mu.Unlock()
			if seen = min(seen, by); failed != nil || in.Bad {
				err = fsm.Errorf(fsm.Unavailable, "node", node, "did not commit its writes to keyspace %s in time: %v", k.Name, failed)
			}
		})
	}
	wg.Wait()
	return seen, err
}

// serveHold holds the writes to the shards of a keyspace that this store leads, and answers once they may be split.
func (s *Store) serveHold(ctx context.Context, keyspace uint64) ([]byte, error) {
	e := s.engine.Load()
	if e == nil {
		return nil, errClosed()
	}
	seen := e.seen.Load().Revision() // before any is held: what changes later ends the hold
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	for now := time.Now(); ; {
		waits := false
		e.each(func(s *shard) {
			if s.id.Keyspace != keyspace || s.Row().Leader != e.number {
				return
			}
			s.announceSplit(now) // the call that prepares the split may have failed
			committed := e.hold(s, now)
			waits = waits || !committed || !s.MaySplit()
		})
		if !waits { // this store's disk may still have a write that an earlier leader's copy has undone
			return binary.AppendUvarint(nil, seen), e.writer.flush(ctx)
		}
		if !async.Sleep(ctx, heldPause) {
			return nil, fsm.Errorf(fsm.Unavailable, "", "", "the store has uncommitted writes, or a replica has not caught up")
		}
	}
}

// hold has a shard that is led here take no writes until its row changes, and reports whether all before are committed.
// The caller has the shard's lock.
func (e *engine) hold(s *shard, now time.Time) (committed bool) {
	if s.Leads() && !s.Held() {
		s.held = now
		e.tender.activate(s)
	}
	return s.Leads() && s.Hold()
}
