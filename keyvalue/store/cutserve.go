package store

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// maxCuts bounds the cuts that one store has parts of.
const maxCuts = 16

// errHeld is why a step that moves messages fails during a hold.
var errHeld = errors.New("a backup has paused the messages")

// cutServer holds messages and keeps frozen shards for the cuts of backups.
type cutServer struct{ store *Store }

func (c cutServer) register(server rpc.Server) {
	callCutFreeze.Serve(server, c.withEngine(c.freeze))
	callCutConfirm.Serve(server, c.withEngine(c.confirm))
	callCutRenew.Serve(server, c.withEngine(c.renew))
	callCutFree.Serve(server, c.withEngine(c.free))
	server.Handle(callCutPage, c.servePage)
}

func (c cutServer) withEngine(step func(context.Context, *engine, *cutRequest) error) func(context.Context, cutRequest) (rpc.None, error) {
	return func(ctx context.Context, r cutRequest) (rpc.None, error) {
		e := c.store.engine.Load()
		if e == nil {
			return rpc.None{}, errClosed()
		}
		return rpc.None{}, step(ctx, e, &r)
	}
}

// frozenShard is one shard of a cut.
type frozenShard struct {
	shard *shard
	claim claim
	// high is the shard's newest entry once its messages were held. committed is the newest that the frozen shard has.
	high, committed replica.Number
	// list sorts the frozen entries at its first call.
	list func() listing
}

// freeze holds the group's messages, and freezes each shard once the steps before the hold are committed.
func (c cutServer) freeze(ctx context.Context, e *engine, r *cutRequest) error {
	if !e.cuts.hold(r.ID, cmp.Or(r.Whole, r.ID), r.Group) {
		return fsm.Errorf(fsm.Unavailable, "node", e.node, "serves %d backups already", maxCuts)
	}
	ctx, cancel := context.WithTimeout(ctx, freezeWait)
	defer cancel()

	shards := map[int]*frozenShard{}
	for _, n := range r.Shards {
		shards[n] = c.mark(ctx, e, r, n)
		if shards[n] == nil {
			return errNotFrozen(e, n)
		}
	}
	for _, n := range r.Shards {
		if !shards[n].freeze(ctx, e, r.ID) {
			return errNotFrozen(e, n)
		}
	}

	e.cuts.fill(r.ID, shards)
	return nil
}

func errNotFrozen(e *engine, shard int) error {
	return fsm.Errorf(fsm.Unavailable, "node", e.node, "has not led shard %d, or not committed its writes, for long enough to save it", shard).
		WithHint("see `paceline keyspace status`")
}

// mark notes the newest entry of a shard; nil if this store does not lead it.
func (cutServer) mark(ctx context.Context, e *engine, r *cutRequest, number int) *frozenShard {
	k := keyspaceWithID(e.seen.Load(), r.Keyspace)
	if k == nil || !r.hasLayoutOf(k) {
		return nil
	}
	s := e.shard(replica.IDOf(k, number))
	if s == nil || !s.lockAsLeader(ctx) {
		return nil
	}
	defer s.mu.Unlock()

	if !r.hasLayoutOf(s.keyspace) || s.number != number || s.isStaged() {
		return nil
	}
	_, high := s.Has()
	return &frozenShard{shard: s, claim: s.claim(), high: high}
}

// freeze waits until the marked entry is committed. A shard that is stuck on a lost replica is frozen without it: no other
// shard can act on an entry before its commit, and [frozenShard.isComplete] checks that none has followed.
func (f *frozenShard) freeze(ctx context.Context, e *engine, cut uint64) bool {
	s := f.shard
	if !s.lockAsLeaderWhen(ctx, func() bool { return s.IsCommitted(f.high) || e.stuckOn(s) != "" }) {
		return false
	}
	defer s.mu.Unlock()

	_, f.committed = s.Told(e.number)
	table, now := e.freeze(s, s.Freeze()), e.cluster.Now().UnixMilli()
	table.overtaken = cutLost // the backup begins again
	e.cuts.releaseWith(cut, table.release)
	f.list = sync.OnceValue(func() listing { return table.list("", now) })
	return s.claim() == f.claim
}

// isComplete reports whether the frozen shard has all entries from before the hold that are committed now.
func (f *frozenShard) isComplete() bool {
	if f.committed >= f.high {
		return true
	}

	f.shard.mu.Lock()
	defer f.shard.mu.Unlock()
	return f.shard.Leads() && !f.shard.IsCommitted(f.committed+1)
}

// confirm resumes the messages, and verifies that no step of one can have taken effect since the freeze. All holders have
// frozen their shards before this call, so later steps do not matter.
func (cutServer) confirm(ctx context.Context, e *engine, r *cutRequest) error {
	shards := e.cuts.resume(r.ID)
	if shards == nil {
		return fsm.Errorf(fsm.Unavailable, "node", e.node, "has resumed the messages before all shards were frozen").WithHint("try again")
	}

	var claims []claim
	var verdict reply
	for n, f := range shards {
		if !f.isComplete() {
			return errNotFrozen(e, n)
		}
		one := f.claim
		one.answer = &verdict
		claims = append(claims, one)
	}
	e.confirm(ctx, claims)

	k := keyspaceWithID(e.cluster.State(), r.Keyspace)
	if verdict.err != nil || verdict.behind != 0 || k == nil || !r.hasLayoutOf(k) {
		return fsm.Errorf(fsm.Unavailable, "node", e.node, "cannot confirm that it still leads its shards").WithHint("see `paceline keyspace status`")
	}
	return nil
}

func (cutServer) renew(_ context.Context, e *engine, r *cutRequest) error {
	e.cuts.renew(r.ID)
	return nil
}

func (cutServer) free(_ context.Context, e *engine, r *cutRequest) error {
	e.cuts.free(r.ID)
	return nil
}

func (c cutServer) servePage(ctx context.Context, raw []byte) ([]byte, error) {
	q, err := readPageRequest(raw)
	if err != nil {
		return nil, err
	}

	var f *frozenShard
	if e := c.store.engine.Load(); e != nil {
		f = e.cuts.advance(q.cursor, q.shard)
	}
	if f == nil {
		return appendReply(nil, &reply{err: errCutLost(c.store.cfg.Node)}), nil
	}

	all := f.list()
	page, err := all.pageAt(ctx, q.offset)
	if err != nil {
		return appendReply(nil, &reply{err: err}), nil
	}
	return appendReply(nil, &reply{entries: page, more: q.offset+len(page) < all.count}), nil
}

// cutParts are a store's parts of cuts, by their IDs. Its lock may be taken under a shard's.
type cutParts struct {
	mu   sync.RWMutex
	byID map[uint64]*cutPart
}

// cutPart holds a group's messages until it is confirmed, and keeps the frozen shards. It is deleted when it expires, so
// one that still holds has done so without a break.
type cutPart struct {
	// whole is the same in the parts of keyspaces that are cut together.
	whole   uint64
	group   string
	isHeld  bool
	shards  map[int]*frozenShard
	expires *time.Timer
	// releases end the holds of the frozen shards on the log.
	releases []func()
}

// hold begins a part, unless there are too many cuts.
func (c *cutParts) hold(id, whole uint64, group string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	cuts := map[uint64]bool{whole: true}
	for _, part := range c.byID {
		cuts[part.whole] = true
	}
	if len(cuts) > maxCuts {
		return false
	}
	if c.byID == nil {
		c.byID = map[uint64]*cutPart{}
	}

	c.byID[id] = &cutPart{whole: whole, group: group, isHeld: true, expires: time.AfterFunc(holdLapse, func() { c.free(id) })}
	return true
}

// holdsMessages reports whether any cut holds the messages of a group.
func (c *cutParts) holdsMessages(group string) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()

	for _, part := range c.byID {
		if part.isHeld && part.group == group {
			return true
		}
	}
	return false
}

// with calls f under the lock, if the part exists.
func (c *cutParts) with(id uint64, f func(*cutPart)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if part := c.byID[id]; part != nil {
		f(part)
	}
}

// releaseWith calls release when a part is freed, or at once if it is gone.
func (c *cutParts) releaseWith(id uint64, release func()) {
	exists := false
	c.with(id, func(part *cutPart) {
		exists = true
		part.releases = append(part.releases, release)
	})
	if !exists {
		release()
	}
}

func (c *cutParts) fill(id uint64, shards map[int]*frozenShard) {
	c.with(id, func(part *cutPart) { part.shards = shards })
}

// resume ends a hold, and returns its frozen shards; nil if it has lapsed.
func (c *cutParts) resume(id uint64) (shards map[int]*frozenShard) {
	c.with(id, func(part *cutPart) {
		part.isHeld = false
		part.expires.Reset(cutLease)
		shards = maps.Clone(part.shards)
	})
	return shards
}

func (c *cutParts) renew(id uint64) {
	c.with(id, func(part *cutPart) { part.expires.Reset(cutLease) })
}

// advance returns a frozen shard, or nil, and frees those before it. It keeps that shard, whose last page may be asked for again.
func (c *cutParts) advance(id uint64, shard int) (f *frozenShard) {
	c.with(id, func(part *cutPart) {
		maps.DeleteFunc(part.shards, func(n int, _ *frozenShard) bool { return n < shard })
		f = part.shards[shard]
	})
	return f
}

func (c *cutParts) free(id uint64) {
	c.with(id, func(part *cutPart) {
		part.expires.Stop()
		for _, release := range part.releases {
			release()
		}
		delete(c.byID, id)
	})
}
