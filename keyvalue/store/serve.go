package store

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	// heldPause is between two looks whether a write may go on.
	heldPause = 2 * time.Millisecond
	// joinsWithin is how long a write waits for replicas that are missing: they may be about to join.
	joinsWithin = time.Second
	// maxPending bounds what a shard has of writes that are not committed.
	maxPending = 2 << 20
	// maxAnswerBytes is about the most that one node answers with. The requests for which there is no room are sent again.
	maxAnswerBytes = 4 << 20
	// MaxAnswer is the size of the largest answer of a command.
	MaxAnswer = 3 << 20
	// maxWriteBytes is what one request may change: it goes to the replicas as a whole.
	maxWriteBytes = 4 << 20
)

// begun is a request that was carried out. Its answer counts when what it rests on is committed, and when this store
// has led the shard until then.
type begun struct {
	*request
	reply
	claim
	done chan bool // nil when there is nothing to wait for
	tx   Tx        // not started when nothing was done
	// merged is set if nobody leads the shard: the answer counts when what was written is on this disk.
	merged bool
	onDisk bool // all that it rests on is there already
	// isUpkeep admits its writes to a store that is full. They are deletions with their bookkeeping.
	isUpkeep bool
	// exchange admits them within further limits.
	exchange exchange
	// unearned is how many of the bytes that it frees make no room for it: a full store has accepted them unchecked.
	unearned int64
}

// do carries out requests for shards that this store leads, in their order, and returns when out has all their replies.
func (e *engine) do(ctx context.Context, list []*request, out []reply) {
	borrowed := begunScratch.borrow(len(list))
	defer begunScratch.release(borrowed)
	all := *borrowed

	lost := map[replica.ID]bool{}    // shards that another store leads: it must get the later requests, too
	written := map[replica.ID]bool{} // shards whose writes the later reads must see, before they are committed
	size := 0                        // of the answers
	reads := slices.ContainsFunc(list, (*request).reads)
	for i, r := range list {
		b, shard := &all[i], r.id
		b.request = r
		if lost[shard] || size > maxAnswerBytes {
			b.reply = e.behind()
			continue
		}

		e.withValues(ctx, b, func() { e.begin(ctx, b, written[shard]) })
		if b.behind != 0 {
			lost[shard] = true
		} else if reads && len(b.tx.writes) > 0 {
			written[shard] = true
		}
		size += b.size()
	}

	isAlone := e.isAlone()
	var claims []claim
	for i := range all {
		b := &all[i]
		if b.merged {
			if !b.onDisk && e.writer.flush(ctx) != nil {
				b.reply = reply{err: errUnknown()}
			}
		} else if b.done != nil && !wait(ctx, b.done, nil) {
			b.reply = e.behind()
			if b.tx.changed {
				b.reply = reply{err: errUnknown()}
			}
		} else if !isAlone && b.needsConfirmation() {
			b.answer, b.wrote = &out[i], len(b.tx.writes) > 0
			claims = append(claims, b.claim)
		} else if len(claims) > 0 && b.done != nil && len(b.tx.writes) > 0 {
			claims = slices.DeleteFunc(claims, b.confirms)
		}

		e.announce(b.id.Keyspace, b.tx.writes)
		out[i] = b.reply
		if b.op == opPut && len(b.entries) > 0 {
			out[i].entries = []*Entry{{Key: b.key, Number: b.entries[0].Number, At: b.entries[0].At}}
		}
	}
	e.confirm(ctx, claims)
}

// needsConfirmation reports whether the cluster must confirm the leader. A write that has waited for the replicas in
// sync was confirmed by them.
func (b *begun) needsConfirmation() bool {
	return b.tx.isStarted() && (len(b.tx.writes) == 0 || b.done == nil)
}

// confirms reports whether a committed write confirms an earlier request of its call. That request must not fail any
// more when the shard changes hands, because it could not be repeated after the write.
func (b *begun) confirms(earlier claim) bool {
	return earlier.shard == b.claim.shard && earlier.epoch == b.claim.epoch
}

// isAlone reports whether the cluster has no other node that could lead a shard.
func (e *engine) isAlone() bool { return e.cluster.State().Nodes.Len() == 1 }

func (e *engine) behind() reply { return reply{behind: max(1, e.seen.Load().Index())} }

func errUnknown() error {
	return fsm.Errorf(fsm.UnknownOutcome, "", "", "the write was sent to all replicas, and may or may not have been committed").
		WithHint("read the key before retrying the write")
}

// wait returns when done is told, and whether that was true. timeout may be nil.
func wait(ctx context.Context, done <-chan bool, timeout <-chan time.Time) bool {
	select {
	case ok := <-done:
		return ok
	case <-timeout:
		return false
	case <-ctx.Done():
		return false
	}
}

// begin carries out a request for one shard. With newest a read sees what is not committed yet, and waits for that.
func (e *engine) begin(ctx context.Context, b *begun, newest bool) {
	r := b.request
	s := e.shard(r.id)
	switch {
	case s == nil:
		b.reply = e.behind()
		return
	case r.op == opList:
		b.reply = e.list(ctx, r)
		return
	case s.multi != nil:
		e.beginMulti(ctx, s, b)
		return
	case r.hooked != nil:
		e.hook.begin(ctx, e, s, b)
		return
	}

	if r.reads() && !newest {
		if !s.lockAsLeader(ctx) {
			b.reply = e.behind()
			return
		}

		e.carryOut(s, b, true)
		if len(b.tx.writes) == 0 {
			return
		}
		*b = begun{request: r} // a value has expired, which is written down before anybody hears of it
	}

	if r.key == "" { // it looks at the whole shard, of which a new leader does not know yet what is committed
		if !s.lockAsLeader(ctx) {
			b.reply = e.behind()
			return
		}
		s.mu.Unlock()
	}

	// A report may find the shard full just after the wait. The refusal has changed nothing, so the write waits again.
	for range evictionTries {
		*b = begun{request: r}
		isLate := e.awaitEviction(ctx, s)
		e.lockAndCarryOut(ctx, s, b)
		if isLate || !IsOutOfMemory(b.reply.err) || !e.evictionHelps(s) {
			return
		}
	}
}

// lockAndCarryOut applies a request to a shard that is led here, when it takes writes.
func (e *engine) lockAndCarryOut(ctx context.Context, s *shard, b *begun) {
	leads, err := e.lockForWrite(ctx, s)
	switch {
	case err != nil:
		b.reply = reply{err: err}
	case !leads:
		b.reply = e.behind()
	case s.isStaged(): // this store has not seen the switch, or the commit of the restore, yet
		s.mu.Unlock()
		b.reply = e.behind()
	case b.isAbandoned(ctx):
		s.mu.Unlock()
		b.reply = e.behind()
	default:
		e.carryOut(s, b, false)
	}
}

// carryOut applies a request to a shard, whose lock it gives up. With onlyReads nothing is written.
func (e *engine) carryOut(s *shard, b *begun, onlyReads bool) {
	defer s.mu.Unlock()

	tx := &b.tx
	e.apply(s, b, onlyReads)
	if !b.loads.IsComplete() { // [engine.withValues] runs it again
		*b = begun{request: b.request}
		return
	}

	b.claim = s.claim()
	if onlyReads || !tx.isStarted() { // a fence has refused one that is not started
		return
	}

	e.space.admit(s, b)
	e.admit(s, b)
	if len(tx.writes) == 0 { // what was read may not be committed yet
		b.done = make(chan bool, 1)
		s.WaitSettled(tx.read, b.done)
		return
	}

	e.setLinger(s, b.isFollowed)
	s.Write(tx.writes...)
	if last := tx.writes[len(tx.writes)-1].Number; !s.IsCommitted(last) {
		b.done = make(chan bool, 1)
		s.Wait(last, b.done)
	}
	if b.done != nil || len(s.Targets()) > 1 || s.Exhausted() {
		e.spread(s)
	}
}

// apply runs a request in a transaction, whose writes are not in the shard yet. The caller has the shard's lock.
func (e *engine) apply(s *shard, b *begun, onlyReads bool) {
	if b.key != "" && !b.loads.IsRepeat() { // not for what goes to all shards
		s.meter.add(time.Now())
	}
	if b.loads == nil && s.Items().HasSpots() {
		b.loads = e.values.Begin(s.loggedID())
	}
	b.tx.loads = b.loads

	if b.hooked != nil {
		e.hook.apply(e, s, b, onlyReads)
	} else {
		b.tx.start(s, e.cluster.Now(), onlyReads)
		b.reply = b.request.apply(&b.tx, e.commands)
	}
	b.limit()
}

// limit refuses what is too large.
func (b *begun) limit() {
	if len(b.raw) > MaxAnswer {
		b.reply = reply{err: fsm.Errorf(fsm.TooLarge, "", "", "the response is %d bytes long; at most %d are allowed", len(b.raw), MaxAnswer)}
		b.tx.Cancel()
	}
	if b.tx.size() > maxWriteBytes {
		b.reply = reply{err: fsm.Errorf(fsm.TooLarge, "", "", "the write changes more than %d bytes of a shard at once", maxWriteBytes)}
		b.tx.Cancel()
	}
}

// lockAsLeader locks a shard when this store leads it and may answer reads. Otherwise it returns false.
func (s *shard) lockAsLeader(ctx context.Context) bool {
	return s.lockAsLeaderWhen(ctx, func() bool { return s.Settled() })
}

// lockForOperator is [shard.lockAsLeader], but does not wait for entries that cannot be committed without a lost replica.
// One such write would otherwise hide all keys of its shard.
func (e *engine) lockForOperator(ctx context.Context, s *shard) bool {
	return s.lockAsLeaderWhen(ctx, func() bool { return s.Settled() || e.stuckOn(s) != "" })
}

// lockAsLeaderWhen locks a shard when this store leads it and a condition holds, which it checks under the lock.
func (s *shard) lockAsLeaderWhen(ctx context.Context, holds func() bool) bool {
	for {
		s.mu.Lock()
		leads := s.Leads() && !s.isReshardTarget()
		if leads && holds() {
			return true
		}
		s.mu.Unlock()
		if !leads || !async.Sleep(ctx, heldPause) {
			return false
		}
	}
}

// lockForWrite locks a shard when this store leads it and can write to it. Otherwise it returns false, or an error.
func (e *engine) lockForWrite(ctx context.Context, s *shard) (leads bool, err error) {
	if e.writer.waitRoom(ctx) != nil {
		return false, nil
	}
	var waiting time.Time // since when
	for {
		s.mu.Lock()
		if !s.Leads() {
			s.mu.Unlock()
			return false, nil
		}
		have, need, stuck := len(s.Row().InSync), s.keyspace.MinInSync, e.stuckOn(s)
		held := s.writesPaused() || s.Pending() > maxPending // for another store that is to join or lead, or that is slow
		if have >= need && stuck == "" && !held {
			return true, nil
		}
		number := s.number
		s.mu.Unlock()

		if waiting.IsZero() {
			waiting = time.Now()
		}
		switch {
		case have < need && time.Since(waiting) > joinsWithin:
			return false, fsm.Errorf(fsm.Unavailable, "", "", "shard %d has too few in-sync replicas: %d, and a write needs %d", number, have, need).
				WithHint("see `paceline keyspace status`; writes resume when enough replicas are in sync")
		case stuck != "":
			return false, fsm.Errorf(fsm.Unavailable, "", "", "shard %d is waiting for its replica on %s", number, stuck).
				WithHint("see `paceline keyspace status`; another node can replace one that is down")
		case !async.Sleep(ctx, heldPause):
			return false, nil
		}
	}
}

// stuckOn returns the nodes without which a shard's leader can commit nothing, or "". The caller has the shard's lock.
func (e *engine) stuckOn(s *shard) string {
	if s.IsProvisional() && s.keyspace.MinInSync > 1 { // a write would also end the chance of a better replica
		return e.witnessNodes(s)
	}
	return s.progress.Stuck
}

// claim is that this store has led a shard in an epoch. An answer rests on it.
type claim struct {
	keyspace string
	shard    replica.ID
	epoch    uint64
	answer   *reply
	wrote    bool // it was a write, which no other store has seen
}

// claim returns what holds for a shard now. The caller has its lock.
func (s *shard) claim() claim {
	return claim{keyspace: s.keyspace.Name, shard: s.id, epoch: s.Row().Epoch}
}

// holds reports whether a store still leads the shard in that epoch.
func (c claim) holds(st *fsm.State, store uint64) bool {
	k, exists := st.Keyspaces.Get(c.keyspace)
	if !exists {
		return false
	}

	n, exists := c.shard.NumberIn(k)
	row, _ := st.ReplicasAt(c.keyspace, n)
	return exists && row.Leader == store && row.Epoch == c.epoch
}

// confirm asks the cluster whether this store led the shards of answers at some time after the call. The answers that
// do not count are replaced.
func (e *engine) confirm(ctx context.Context, list []claim) {
	if len(list) == 0 || e.isAlone() {
		return
	}
	st, err := e.cluster.StrongState(ctx)
	for _, c := range list {
		switch {
		case err == nil && c.holds(st, e.number):
		case c.wrote:
			*c.answer = reply{err: errUnknown()}
		case err != nil:
			*c.answer = reply{err: err}
		default:
			*c.answer = e.behind()
		}
	}
}

// list returns the first values of several shards.
func (e *engine) list(ctx context.Context, r *request) reply {
	now := e.cluster.Now()
	var claims []claim
	var found []listedItem
	var out reply
	last := "" // nothing behind it can be among the first
	onDisk := true
	for _, id := range r.listed {
		s := e.shard(id)
		if s == nil || !e.lockForListRequest(ctx, s) {
			return e.behind()
		}
		if s.multi == nil {
			c := s.claim()
			c.answer = &out
			claims = append(claims, c)
		} else {
			onDisk = onDisk && s.multi.OnDisk()
		}
		taken := 0
		s.begin(now, true).scanItems(max(r.key, r.after), func(entry item) bool {
			if !strings.HasPrefix(entry.Key, r.key) || last != "" && entry.Key > last || taken == r.limit {
				return false
			}
			if entry.Key > r.after {
				found = append(found, listedItem{entry, s})
				taken++
			}
			return true
		})
		s.mu.Unlock()
		if len(found) >= 4*r.limit {
			found = first(found, r.limit)
			last = found[len(found)-1].Key
		}
	}
	if !onDisk && e.writer.flush(ctx) != nil {
		return e.behind()
	}
	if e.confirm(ctx, claims); out.err != nil || out.behind != 0 {
		return out
	}
	bytes := 0
	for _, entry := range first(found, r.limit) {
		if bytes += entry.Value.Len(); bytes > maxAnswerBytes && len(out.entries) > 0 {
			out.more = true
			break
		}

		loaded, err := e.load(ctx, entry.shard.loggedID(), []item{entry.item})
		if err != nil {
			return reply{err: err}
		}
		out.entries = append(out.entries, loaded...)
	}
	return out
}

// lockForListRequest is [shard.lockToList] for a client's list. Only operators list durable keys.
func (e *engine) lockForListRequest(ctx context.Context, s *shard) bool {
	s.mu.Lock()
	isDurable := s.keyspace != nil && s.keyspace.IsDurable()
	s.mu.Unlock()

	if isDurable {
		return e.lockForOperator(ctx, s)
	}
	return s.lockToList(ctx)
}

// listedItem is a value that a list has found in a shard.
type listedItem struct {
	item
	shard *shard
}

func first(list []listedItem, most int) []listedItem {
	slices.SortFunc(list, func(a, b listedItem) int { return strings.Compare(a.Key, b.Key) })
	return list[:min(most, len(list))]
}
