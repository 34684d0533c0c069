package store

import (
	"context"
	"errors"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// durableServer carries out the requests for durable keys in the shards that its store leads.
type durableServer struct {
	e      *engine
	agenda *scheduler.Agenda
}

// errOldState is the reply to a request whose epoch this node may not know yet. It never leaves [durableServer.begin].
var errOldState = errors.New("the state may be older than the request")

// begin is [engine.begin] for a durable key. An unknown epoch gets a second try with the newest state.
func (d durableServer) begin(ctx context.Context, s *shard, b *begun) {
	r := b.request
	if read, is := r.hooked.(*entries.Request); is && read.Op == entries.ReadIndex {
		b.reply = d.readIndex(ctx, r.listed, read.Index)
		return
	}

	r.hasNewestState = false
	if d.try(ctx, s, b); b.err != errOldState {
		return
	}

	*b = begun{request: r}
	if _, err := d.e.cluster.StrongState(ctx); err != nil { // another store may lead by now
		b.reply = d.e.behind()
		return
	}
	r.hasNewestState = true
	d.try(ctx, s, b)
}

func (d durableServer) try(ctx context.Context, s *shard, b *begun) {
	if !b.reads() {
		d.e.lockAndCarryOut(ctx, s, b)
		return
	}

	if r, isRequest := b.hooked.(*entries.Request); isRequest && r.Inspects() {
		d.inspect(ctx, s, b, r)
		return
	}

	// An owner's read need not wait until the shard takes writes, except for the barrier.
	if !s.lockAsLeader(ctx) {
		b.reply = d.e.behind()
		return
	}
	if _, hasWritten := s.FirstWrite(); hasWritten {
		d.e.carryOut(s, b, false)
		return
	}
	s.mu.Unlock()
	d.e.lockAndCarryOut(ctx, s, b)
}

// inspect reads a key's committed entries for an operator. No write depends on that read, so it needs no barrier. It refuses
// a key whose last write an earlier leader may have acknowledged, while this one cannot commit it.
func (d durableServer) inspect(ctx context.Context, s *shard, b *begun, r *entries.Request) {
	if !d.e.lockForOperator(ctx, s) {
		b.reply = d.e.behind()
		return
	}

	readsKey := r.Op != entries.Measure
	if head, exists := s.Items().Newest(b.key); readsKey && !s.Settled() && exists && !s.IsCommitted(replica.Number(head.Number)) {
		b.reply = reply{err: fsm.Errorf(fsm.Unavailable, "", "", "the key's last write is not confirmed: shard %d is waiting for its replica on %s", s.number, d.e.stuckOn(s)).
			WithHint("bring that node back, or add one; or accept fewer replicas: paceline keyspace update %s --min-in-sync %d", s.keyspace.Name, max(1, s.keyspace.MinInSync-1))}
		s.mu.Unlock()
		return
	}
	d.e.carryOut(s, b, true)
}

// apply checks the fence, and runs a request in a transaction. The caller has the shard's lock, so the state that admits a
// write is at least as new as that of every earlier read. With onlyReads, it sees only committed entries, and needs no barrier.
func (d durableServer) apply(s *shard, b *begun, onlyReads bool) {
	// The state must appoint this leader. Then it is newer than any state by which an earlier leader has admitted an owner.
	st := d.e.cluster.State()
	data, exists := st.DurableData(s.keyspace.Durable)
	if !exists || data.ID != s.id.Keyspace || s.isStaged() || !s.claim().holds(st, d.e.number) {
		b.reply = d.e.behind()
		return
	}

	var result entries.Result
	switch r := b.hooked.(type) {
	case turnStep:
		result = d.applyStep(s, b, r.Step)
	case *entries.Request:
		result = d.applyRequest(st, s, b, r, onlyReads)
	}
	if !b.tx.isStarted() {
		return
	}

	b.isUpkeep, b.exchange, b.unearned = result.IsUpkeep, exchangeOf(result.Exchange), int64(result.Unearned)
	for _, p := range result.Scheduled {
		d.agenda.Note(data.Durable, s.id, p)
	}
	if !onlyReads {
		d.addBarrier(s, b)
	}
}

// applyRequest runs a request of the storage protocol, of an operator or of an alarm's delivery, unless a fence refuses it.
func (d durableServer) applyRequest(st *fsm.State, s *shard, b *begun, r *entries.Request, onlyReads bool) entries.Result {
	group := s.keyspace.Durable
	if epoch := r.StoreEpoch; epoch != 0 && epoch != s.Row().Epoch {
		b.reply = reply{err: fsm.Errorf(fsm.Conflict, "keyspace", s.keyspace.Name, "has changed the leader of shard %d during the alarm's delivery", s.number)}
		return entries.Result{}
	}
	if r.IsFenced() {
		verdict, err := entries.Fence(st, group, b.key, r)
		if verdict == entries.Unknown && !b.hasNewestState {
			err = errOldState
		}
		if err != nil {
			b.reply = reply{err: err}
			return entries.Result{}
		}
	}
	if r.Op == entries.Settle {
		entries.KeepAlarmForTurn(st, group, b.key, &r.Outcome)
	}

	now := d.e.cluster.Now()
	b.tx.start(s, now, onlyReads)
	result, err := entries.Apply(durableTx{&b.tx, s, d.e}, b.key, r, now)
	if err != nil {
		b.tx.Cancel()
	}
	b.reply = reply{raw: result.Response, err: err}
	return result
}

// addBarrier makes a request that writes nothing rest on a write of this leader. Until one is committed, a follower may hold
// a write of the last leader that this one lacks. If that follower led next, an old owner's write would take effect after
// the new owner's read.
func (d durableServer) addBarrier(s *shard, b *begun) {
	if len(b.tx.writes) > 0 {
		return
	}

	if first, hasWritten := s.FirstWrite(); hasWritten {
		b.tx.read = max(b.tx.read, first)
		return
	}
	b.tx.write(tombstone(entries.BarrierName(b.key), b.tx.now))
	b.isUpkeep = true
}

// exchangeOf translates what a turn says of itself for [engine.admit].
func exchangeOf(x entries.Exchange) exchange {
	switch x {
	case entries.EvenExchange:
		return evenExchange
	case entries.MultiplyingExchange:
		return multiplyingExchange
	}
	return noExchange
}
