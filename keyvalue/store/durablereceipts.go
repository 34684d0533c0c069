package store

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// confirmTimeout is how long the beats of one pass wait for the cluster's newest state.
const confirmTimeout = time.Second

// receiptKeeper ages the receipts of Idempotency-Keys, which do not expire by themselves (ADR 144).
// Every replica marks its overdue receipts by the shard's [entries.ReceiptClock]. Only the leader writes the clock, and deletes.
type receiptKeeper struct{ e *engine }

// run makes a pass at once and every sweepEvery, until ctx ends. In between, it only goes on with deletions that are left.
func (k receiptKeeper) run(ctx context.Context) {
	tick := time.NewTicker(sweepEvery)
	defer tick.Stop()

	for isTick := true; k.e.writer.waitRoom(ctx) == nil; {
		shards, more := k.ageAll()
		if isTick {
			k.e.memory.setCutoffs(k.e.cutoffs(shards))
			k.beatAll(ctx, shards)
		}

		if more && async.Sleep(ctx, minSweepPause) {
			isTick = hasTicked(tick)
			continue
		}
		select {
		case <-tick.C:
			isTick = true
		case <-ctx.Done():
			return
		}
	}
}

func hasTicked(tick *time.Ticker) bool {
	select {
	case <-tick.C:
		return true
	default:
		return false
	}
}

// ageAll marks and deletes in all shards. It returns the shards whose receipts age here, and whether deletions are left.
func (k receiptKeeper) ageAll() (shards []*shard, more bool) {
	if !hasKeptReceipts(k.e.cluster.State()) {
		return nil, false
	}

	now := k.e.cluster.Now()
	k.e.each(func(s *shard) {
		if k.agesHere(s) {
			shards = append(shards, s)
		}
		if s.multi == nil && s.Items().HasKept() {
			isLeft := k.age(s, now)
			more = more || isLeft
		}
	})
	return shards, more
}

// age moves a replica's mark, and has a leader delete a batch of receipts. It reports whether there may be more to delete.
func (k receiptKeeper) age(s *shard, now time.Time) (more bool) {
	var overdue, gone int64
	if k.agesHere(s) {
		if clock, _, exists := entries.ReadReceiptClock(bookkeeping{s}); exists {
			overdue, gone = clock.Limits(now)
		} else if s.inherited.clock != nil {
			overdue, gone = s.inherited.clock.Limits(now)
		}
	}

	s.Items().MarkOverdue(overdue)
	s.recount()
	if gone == 0 || !s.takesDeletions() {
		return false
	}
	return k.deleteBefore(s, max(gone, k.e.trimBefore(s)), now)
}

// hasKeptReceipts reports whether any shard of a cluster may have receipts that age by a clock.
func hasKeptReceipts(st *fsm.State) bool {
	for _, k := range st.Keyspaces.All() {
		if k.IsDurableData() {
			return true
		}
	}
	return false
}

// agesHere reports whether a replica of durable keys gets its leader's deletions. No other replica may leave overdue receipts
// out of the counters, because nothing would trim them.
func (k receiptKeeper) agesHere(s *shard) bool {
	isInUse := s.keyspace != nil && s.keyspace.IsDurableData() && !s.isStaged() && !s.isReshardTarget()
	return isInUse && slices.Contains(s.receivers(), k.e.number)
}

// deleteBefore deletes a batch of the receipts before an expiry, and reports whether there may be more.
func (k receiptKeeper) deleteBefore(s *shard, expiry int64, now time.Time) (more bool) {
	var d deletions
	s.Items().ScanKept(func(receipt item) bool {
		if receipt.At >= expiry {
			return false
		}
		d.add(s, receipt, now)
		return !d.isFull()
	})

	d.freed = 0 // the peers' reports do not count overdue receipts
	k.e.writeDeletions(s, &d)
	return d.isFull()
}

// beatAll rewrites the clocks that are due, in the shards that this store leads and that are served.
func (k receiptKeeper) beatAll(ctx context.Context, shards []*shard) {
	var due []*shard
	groups := newRetentions(k.e.cluster.State())
	for _, s := range shards {
		s.mu.Lock()
		if len(k.beat(s, groups)) > 0 {
			due = append(due, s)
		}
		s.mu.Unlock()
	}
	if len(due) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	if k.e.follows(ctx) != nil { // without a quorum, the state may show owners that are long gone
		return
	}

	groups = newRetentions(k.e.cluster.State())
	for _, s := range due {
		s.mu.Lock()
		if writes := k.beat(s, groups); len(writes) > 0 {
			s.Write(writes...)
			k.e.spread(s)
		}
		s.mu.Unlock()
	}
}

// beat returns the writes that record that a shard is served now; none if it is not, or if its clock is not due.
// Like deletions, they bypass admission, so that the receipts of a full store still age.
func (k receiptKeeper) beat(s *shard, groups retentions) (writes []*Entry) {
	if !s.Items().HasKept() || !k.takesTurns(s) {
		return nil
	}

	now := k.e.cluster.Now()
	clock, names, exists := entries.ReadReceiptClock(bookkeeping{s})
	if exists && (!clock.IsDue(now) || !s.hasCommitted(names[0])) { // beats that queue up would hide an outage when they commit
		return nil
	}
	retention := groups.of(s.keyspace.Durable)
	if !retention.IsServed(s.number, s.keyspace.Shards) {
		return nil
	}

	if !exists {
		oldest := s.oldestKept()
		clock = entries.NewReceiptClock(oldest.At, retention.Keep)
		if s.inherited.clock != nil {
			clock = *s.inherited.clock
		}
		if len(names) == 0 {
			names = []string{entries.ReceiptClockName(oldest.Key)}
		}
	}

	writes = []*Entry{{Key: names[0], Value: clock.Beat(now, retention.Keep, retention.Stay).Encode()}}
	for _, other := range names[1:] {
		writes = append(writes, tombstone(other, now.UnixMilli()))
	}
	return writes
}

// inheritance is what all parts of a split need of an entry that only one of them gets.
type inheritance struct{ clock *entries.ReceiptClock }

// keepClockForParts remembers the clock of a shard that is about to be split, so that the receipts of all parts keep their age.
func (s *shard) keepClockForParts() {
	if s.keyspace == nil || !s.keyspace.IsDurableData() {
		return
	}
	if clock, _, exists := entries.ReadReceiptClock(bookkeeping{s}); exists {
		s.inherited.clock = &clock
	}
}

// takesTurns reports whether this store leads a shard, and has the replicas that a turn needs.
func (k receiptKeeper) takesTurns(s *shard) bool {
	return s.takesDeletions() && len(s.Row().InSync) >= s.keyspace.MinInSync && k.e.stuckOn(s) == ""
}

// hasCommitted reports whether a leader's newest entry of a name is committed.
func (s *shard) hasCommitted(name string) bool {
	newest, _ := s.Items().Newest(name)
	return s.IsCommitted(replica.Number(newest.Number))
}

func (s *shard) oldestKept() (oldest item) {
	s.Items().ScanKept(func(receipt item) bool {
		oldest = receipt
		return false
	})
	return oldest
}

// retentions computes the retention of each group once, for one state.
type retentions struct {
	state   *fsm.State
	byGroup map[string]turns.Retention
}

func newRetentions(st *fsm.State) retentions { return retentions{st, map[string]turns.Retention{}} }

func (r retentions) of(group string) turns.Retention {
	retention, isKnown := r.byGroup[group]
	if !isKnown {
		retention = turns.RetentionOf(r.state, group)
		r.byGroup[group] = retention
	}
	return retention
}
