package store

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const callRestore = "shard-restore"

// RestorePage loads a page of [Store.ReadShard] into a staged keyspace, with its numbers, which must ascend. after is the last number that
// was loaded into the shard before, or 0. The pages of one shard are loaded one after the other.
//
// A page of a multi keyspace is only on one disk when the call returns. A last call without entries waits for the others.
func (s *Store) RestorePage(ctx context.Context, k *fsm.Keyspace, shard int, after replica.Number, page []*Entry) error {
	var req []byte
	for _, n := range []uint64{k.ID, replica.IDOf(k, shard).Place(), uint64(after)} {
		req = binary.AppendUvarint(req, n)
	}

	leader := func(st *fsm.State, row fsm.Replicas) (string, error) {
		return st.NodeWith(row.Leader), checkUnchanged(st, k)
	}
	_, err := s.callShard(ctx, k, shard, callRestore, replica.AppendEntries(req, page), leader)
	return err
}

// isStaged reports whether a restore or a reshard is filling the shard. Nothing else may write to it, not even to delete what has
// expired: the restored entries have lower numbers.
func (s *shard) isStaged() bool { return s.keyspace != nil && s.keyspace.Staged != nil }

func (s *Store) serveRestore(ctx context.Context, raw []byte) ([]byte, error) {
	in := replica.Reader{B: raw}
	id := replica.IDAt(in.Uint(), in.Uint())
	after := replica.Number(in.Uint())
	page := in.Entries()
	if in.Bad {
		return nil, errors.New("cannot decode request")
	}

	ctx, cancel := context.WithTimeout(ctx, bulkAttempt)
	defer cancel()

	out := reply{behind: 1}
	if e := s.engine.Load(); e != nil {
		out = e.restore(ctx, id, after, page)
	}
	return appendReply(nil, &out), nil
}

func (e *engine) restore(ctx context.Context, id replica.ID, after replica.Number, page []*Entry) reply {
	s := e.shard(id)
	if s == nil {
		return e.behind()
	}

	s.mu.Lock()
	isMulti := s.multi != nil
	s.mu.Unlock()

	if isMulti {
		return e.restoreMulti(ctx, s, after, page)
	}
	return e.restorePrimary(ctx, s, after, page)
}

func errOutOfStep(id replica.ID) error {
	return fsm.Errorf(fsm.Conflict, "", "", "shard %d has lost keys, or was written to, while it was loaded", id.Shard).WithHint("restore again")
}

// writePage writes a page unless a node with a replica is out of memory or disk space. The caller has the shard's lock.
func (e *engine) writePage(s *shard, after replica.Number, page []*Entry, restore func(replica.Number, []*Entry) bool) error {
	if !s.isStaged() || s.isReshardTarget() {
		return errOutOfStep(s.id)
	}

	var added growth
	for _, entry := range page {
		added.add(s.sizeOfNew(entry), 1)
	}
	if _, isFull := e.fullReplica(s, 100); isFull {
		if err := e.refusal(s, added); err != nil {
			return err
		}
	}

	if full, enoughLeft := e.space.fullReplica(s); full != 0 && !enoughLeft && len(page) > 0 {
		return e.space.errFull(full)
	}

	if !restore(after, page) {
		return errOutOfStep(s.id)
	}
	s.noteWritten(added)
	return nil
}

func (e *engine) restorePrimary(ctx context.Context, s *shard, after replica.Number, page []*Entry) reply {
	leads, err := e.lockForWrite(ctx, s)
	if err != nil {
		return reply{err: err}
	}
	if !leads {
		return e.behind()
	}

	if err := e.writePage(s, after, page, s.Restore); err != nil {
		s.mu.Unlock()
		return reply{err: err}
	}

	done := make(chan bool, 1)
	_, last := s.Has()
	s.Wait(last, done)
	e.spread(s)
	s.mu.Unlock()

	if !wait(ctx, done, nil) {
		return e.behind()
	}
	return reply{}
}

func (e *engine) restoreMulti(ctx context.Context, s *shard, after replica.Number, page []*Entry) reply {
	if e.writer.waitRoom(ctx) != nil || !s.lockToList(ctx) {
		return e.behind()
	}
	if !s.multi.TakesWrites() {
		s.mu.Unlock()
		return e.behind()
	}

	err := e.writePage(s, after, page, s.multi.Restore)
	s.multi.wrote = s.multi.wrote || len(page) > 0
	s.mu.Unlock()
	if err != nil {
		return reply{err: err}
	}

	if e.writer.flush(ctx) != nil {
		return e.behind()
	}
	for len(page) == 0 && e.awaitsCopies(s) {
		if !async.Sleep(ctx, retryEvery) {
			return e.behind()
		}
	}
	return reply{}
}

// awaitsCopies reports whether an in-sync copy on a node that is up may lack writes of a multi shard.
func (e *engine) awaitsCopies(s *shard) bool {
	st := e.cluster.State()

	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.multi.Row().InSync, func(store uint64) bool {
		n, exists := st.Nodes.Get(st.NodeWith(store))
		return store != e.number && exists && n.State != fsm.NodeStateDown && s.multi.Ahead(store)
	})
}
