package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	// A pass is due after eraseAfter, plus up to eraseSlots-1 times eraseStagger, so that stores do not rewrite together.
	// The rest of [durablekeys.ErasedWithin] is for the pass itself.
	eraseAfter   = 18 * time.Hour
	eraseStagger = 10 * time.Minute
	eraseSlots   = 12

	// After failing to catch up for fallbackAfter, a store erases what it can, so that one keyspace's fault keeps no other's values.
	fallbackAfter = 2 * time.Hour

	// After each piece, a pass rests eraseRest times as long as that took, and maxEraseRest at most. A busy node takes longer,
	// and so gets more rest.
	eraseRest    = 3
	maxEraseRest = 100 * time.Millisecond
	// All its rests together take at most dailyRests, or forcedRests while an operator waits.
	dailyRests  = time.Hour
	forcedRests = 5 * time.Minute

	// catchUpRounds is how often one attempt asks the leaders, whose shards may change hands meanwhile.
	catchUpRounds = 3
)

var errOldRecords = errors.New("its log still has old records, which a backup, a job, a turn or the copy of a shard may be reading")

// eraser removes deleted and overwritten values of durable keys from the log, in passes. It deletes nothing itself: it has
// the cleaner write every shard again, and drop the old records. See ADR 132.
//
//	due or forced ─► catch up ─► if forced, await tombstones ─► mark the log ─► rewrite the shards ─► trim ─► confirmed
type eraser struct {
	e        *engine
	requests erasureRequests
	// hasDurable is set if the store has had a shard of durable keys since the last pass began.
	hasDurable atomic.Bool
	// copies counts the messages that have filled or replaced a replica of durable keys. Such a copy may bring deleted values.
	copies atomic.Uint64

	// Only the cleaner's goroutine uses these.
	pass         *erasePass // nil unless the log is marked
	names        namesWait
	restsUntil   time.Time
	replacedUpTo uint64    // the mark of the last finished pass
	lag          error     // why the last attempt to catch up has failed
	fallbackAt   time.Time // by the cluster's clock; zero without lag
}

// erasePass is a pass that has marked the log.
type erasePass struct {
	// isFallback says that it has not caught up, and so proves nothing.
	isFallback bool
	// keepsNames says that it has not waited for the names of deleted values, and so confirms no request.
	keepsNames bool

	began   time.Time // by the cluster's clock
	request uint64    // the newest one that it serves
	copies  uint64    // [eraser.copies] when it had caught up
	lost    []string  // see [durablekeys.NodeErasure.Lost]
	names   timeSpan  // of the tombstones of values when it had caught up
	mark    uint64    // the last record that may have a deleted value
	shards  int       // how many needed a record up to the mark
	// took is the time of its steps so far, and rested the part of that between pieces.
	took, rested time.Duration
	// resumed is when it has last gone back to work.
	resumed time.Time
}

// step begins a pass if one is due, and takes it as far as it can. It runs in the cleaner's goroutine, so no rewrite that
// began before a deletion can put the value behind the mark.
func (er *eraser) step(ctx context.Context) {
	if er.e.self.Unerased == 0 && er.hasDurable.Load() {
		er.noteUnerased(er.e.cluster.Now())
	}

	var err error
	if er.pass == nil && er.isDue() {
		err = er.begin(ctx)
	}
	if er.pass == nil && er.isRepairDue() {
		err = cmp.Or(er.beginRepair(ctx), err)
	}
	if er.pass != nil {
		err = er.finish(ctx)
	}
	er.requests.setBacklog(er.unerased(), cmp.Or(err, er.lag))
}

// unerased returns the time from which the log may have deleted values; zero if it has none.
func (er *eraser) unerased() time.Time {
	if er.e.self.Unerased == 0 {
		return time.Time{}
	}
	return time.UnixMilli(er.e.self.Unerased)
}

// noteUnerased logs that time, so that restarts do not postpone a pass.
func (er *eraser) noteUnerased(since time.Time) {
	er.e.self.Unerased = 0
	if !since.IsZero() {
		er.e.self.Unerased = since.UnixMilli()
	}
	er.e.writer.identify(er.e.self.record())
}

func (er *eraser) isDue() bool {
	if time.Now().Before(er.restsUntil) {
		return false
	}
	return er.requests.isWaiting() || er.isDailyPassDue()
}

func (er *eraser) isDailyPassDue() bool {
	since := er.unerased()
	age := er.e.cluster.Now().Sub(since)
	wasClockAhead := age < -eraseStagger
	return !since.IsZero() && (wasClockAhead || age >= eraseAfter+time.Duration(er.e.number%eraseSlots)*eraseStagger)
}

// begin catches up, and marks the log. No record after the mark has a value that was deleted before the call.
func (er *eraser) begin(ctx context.Context) error {
	p := &erasePass{began: er.e.cluster.Now(), request: er.requests.newestNumber()}
	if err := er.checkSpace(er.e.space.liveBytes() + diskHeadroom); err != nil {
		return err
	}
	if !er.catchUpOrFallBack(ctx, p) {
		return nil
	}

	p.keepsNames = true
	if served := er.requests.servedNumber(); !p.isFallback && p.request > served {
		p.request, p.keepsNames = er.names.check(p, served)
	}
	if p.keepsNames && !p.isFallback && !er.isDailyPassDue() {
		return errNamesAreKept
	}

	return er.mark(ctx, p)
}

// hasDamage reports whether the files may still have a bad value, at which the next opening would fail. A trim can leave a
// dropped record in its file.
func (er *eraser) hasDamage() bool { return er.e.values.Damage.Newest() > er.replacedUpTo }

func (er *eraser) isRepairDue() bool { return er.hasDamage() && !time.Now().Before(er.restsUntil) }

// beginRepair begins a pass that only replaces the files.
func (er *eraser) beginRepair(ctx context.Context) error {
	if err := er.checkSpace(er.e.space.liveBytes() + diskHeadroom); err != nil {
		return err
	}
	return er.mark(ctx, &erasePass{isFallback: true})
}

// mark makes a pass the current one. It replaces all records so far.
func (er *eraser) mark(ctx context.Context, p *erasePass) error {
	if err := er.e.writer.flush(ctx); err != nil {
		return err
	}
	er.e.disk.EndSegment()
	p.mark = er.e.cleaner.markLog()

	p.shards = len(er.needing(p.mark))
	er.pass = p
	return nil
}

// catchUpOrFallBack reports whether a pass goes on: because it has caught up, or once a day as a fallback.
func (er *eraser) catchUpOrFallBack(ctx context.Context, p *erasePass) bool {
	er.lag = er.catchUp(ctx, p)
	switch {
	case er.lag == nil:
		er.fallbackAt = time.Time{}
	case er.fallbackAt.IsZero():
		er.fallbackAt = p.began.Add(fallbackAfter)
	case p.began.After(er.fallbackAt):
		er.fallbackAt = p.began.Add(eraseAfter)
		p.isFallback = true
	}
	return er.lag == nil || p.isFallback
}

func (er *eraser) checkSpace(needed int64) error {
	if free, isKnown := er.e.space.free(); isKnown && free < needed {
		return fmt.Errorf("its disk has %d MiB free, and writing the store again needs %d MiB", free>>20, mebibytes(needed))
	}
	return nil
}

// catchUp returns nil once each replica of durable keys knows every write as committed that was acknowledged before the call.
// A rewrite keeps a value until then, because the write that replaced it might be undone.
func (er *eraser) catchUp(ctx context.Context, p *erasePass) error {
	ctx, cancel := context.WithTimeout(ctx, holdsTimeout)
	defer cancel()

	st, err := er.e.cluster.StrongState(ctx)
	if err != nil {
		return errors.New("it cannot reach the cluster's leader")
	}
	if err := er.e.see(st); err != nil {
		return err
	}

	fresh := map[string]uint64{}
	for round := 0; ; round++ {
		leaders, err := er.findLagging(p, fresh)
		if err != nil || len(leaders) == 0 {
			return err
		}
		if round == catchUpRounds {
			return fmt.Errorf("node %s, which leads some of its shards, has not confirmed their last writes", leaders[0])
		}
		maps.Copy(fresh, er.askLeaders(ctx, leaders))
	}
}

// findLagging returns the nodes that lead replicas of durable keys which may lack a deletion, or an error if no leader can
// help. fresh has the revision by which each node has brought this store up to date. Leaders that may have left this store
// out for being slow are asked to readmit it.
func (er *eraser) findLagging(p *erasePass, fresh map[string]uint64) (leaders []string, err error) {
	er.e.seeing.Lock() // or a split could hide shards
	defer er.e.seeing.Unlock()

	st := er.e.seen.Load()
	keyspaces := map[uint64]*fsm.Keyspace{}
	for _, k := range st.Keyspaces.All() {
		if err := checkNotCopied(k); err != nil {
			return nil, err
		}
		keyspaces[k.ID] = k
	}

	p.copies, p.lost, p.names = er.copies.Load(), nil, timeSpan{}
	now := er.e.cluster.Now()
	hasDurable := false
	var excluding []string // the leaders of the shards in which this store is not in sync
	er.e.each(func(s *shard) {
		k := keyspaces[s.id.Keyspace]
		if k == nil {
			p.lost = withNode(p.lost, er.lostName(s))
		}
		if k == nil || !k.IsDurable() {
			return
		}

		hasDurable = true
		s.addDeletedNames(&p.names, now)
		leader := st.NodeWith(s.Row().Leader)
		_, isToSetAside := s.ToSetAside()
		switch {
		case !er.mayHaveValues(s):
		case isToSetAside || !slices.Contains(s.Row().InSync, er.e.number):
			err = fmt.Errorf("it has a replica of keyspace %s that is not in sync", k.Name)
			excluding = withNode(excluding, leader)
		case leader == "":
			err = fmt.Errorf("a shard of keyspace %s has no leader", k.Name)
		case fresh[leader] < s.Row().Version:
			leaders = withNode(leaders, leader)
		case s.hasCleanup():
			err = fmt.Errorf("a change of a key in keyspace %s is not finished", k.Name)
		}
	})

	er.hasDurable.Store(hasDurable)
	er.e.slow.askReadmission(excluding)
	return leaders, err
}

// checkNotCopied returns an error while durable keys are copied into shards that get their deletions late, or never.
func checkNotCopied(k *fsm.Keyspace) error {
	switch {
	case !k.IsDurableData():
		return nil
	case k.Staged != nil:
		return fmt.Errorf("keyspace %s is being restored", k.Staged.Name)
	case k.IsResharding():
		return fmt.Errorf("keyspace %s is being resharded", k.Name)
	}
	return nil
}

// mayHaveValues reports whether a replica has entries, or a copy may be on its way. The caller has the shard's lock.
func (er *eraser) mayHaveValues(s *shard) bool {
	_, high := s.Has()
	isPlanned := s.Row().Epoch != 0 && slices.Contains(s.Targets(), er.e.number)
	return high != 0 || s.Received() > 0 || isPlanned
}

// hasCleanup reports whether a repair has left old values that its sweep has yet to delete. The caller has the shard's lock.
func (s *shard) hasCleanup() (has bool) {
	s.Items().Scan(string(entries.FirstCleanup), func(first item) bool {
		has = entries.IsCleanup(first.Key)
		return false
	})
	return has
}

// lostName names the keyspace of a replica that the cluster no longer knows, if it may have durable keys; "" otherwise.
func (er *eraser) lostName(s *shard) string {
	origin, isKnown := er.e.lineage.originOf(s.id.Keyspace)
	switch {
	case s.Values() == 0:
		return ""
	case !isKnown:
		return fmt.Sprint("unknown-", s.id.Keyspace)
	case strings.HasSuffix(origin.Name, fsm.DurableDataName("")):
		return origin.Name
	}
	return ""
}

// askLeaders has nodes bring this store up to date, and returns the revisions of those that have done so.
func (er *eraser) askLeaders(ctx context.Context, nodes []string) map[string]uint64 {
	fresh := map[string]uint64{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, node := range nodes {
		wg.Go(func() {
			revision, err := er.e.weak.askFresh(ctx, node)
			if err != nil {
				return
			}

			mu.Lock()
			defer mu.Unlock()
			fresh[node] = revision
		})
	}
	wg.Wait()
	return fresh
}

// finish rewrites the shards, and drops the records up to the mark. After an error, the next call continues the pass.
func (er *eraser) finish(ctx context.Context) error {
	p := er.pass
	began, before := time.Now(), er.e.space.rewritten.Load()
	p.resumed = began
	err := er.rewriteAll(ctx, p)
	p.took += time.Since(began)
	if err != nil && er.e.space.rewritten.Load() == before {
		return err
	}

	if err := er.e.cleaner.trim(ctx); err != nil {
		return fmt.Errorf("it cannot delete its old files: %w", err)
	}
	if err != nil { // the trim has freed what it could
		return err
	}
	if first, _ := er.e.disk.Bounds(); first <= p.mark {
		return errOldRecords
	}

	er.pass, er.replacedUpTo = nil, p.mark
	er.e.space.rewritten.Store(0)
	er.restsUntil = time.Now().Add(p.took - p.rested) // so that forced passes cannot keep the disk busy
	er.requests.setPercent(0)
	if !p.isFallback {
		er.complete(p)
	}
	return nil
}

// rewriteAll returns nil once no shard needs a record up to the mark. The parts of a shard that is split meanwhile do.
func (er *eraser) rewriteAll(ctx context.Context, p *erasePass) error {
	for list := er.needing(p.mark); len(list) > 0; list = er.needing(p.mark) {
		left := len(list)
		for _, s := range list {
			isRewritten, err := er.rewrite(ctx, s)
			if err != nil {
				return err
			}
			if isRewritten {
				left--
			}
			er.requests.setPercent(100 * max(0, p.shards-left) / max(1, p.shards))
		}

		if left == len(list) {
			return errors.New("it is receiving the copy of a shard")
		}
	}
	return nil
}

// rewrite writes a shard again if it fits. It syncs each piece before the next, so that clients' writes do not queue behind many.
func (er *eraser) rewrite(ctx context.Context, s *shard) (isRewritten bool, err error) {
	s.mu.Lock()
	bytes := diskBytes(s.size())
	s.mu.Unlock()
	if err := er.checkSpace(bytes + minFreeDisk/2); err != nil { // clients' writes stop at minFreeDisk, and a little late
		return false, err
	}

	rewritten := &er.e.space.rewritten
	before, pieces := rewritten.Load(), int64(0)
	pace := func(ctx context.Context) error {
		rewritten.Store(before + min(bytes, pieces*pieceBytes))
		pieces++
		if err := er.e.writer.flush(ctx); err != nil {
			return err
		}

		er.rest(ctx)
		return ctx.Err()
	}

	isRewritten, err = er.e.cleaner.rewrite(ctx, s, true, pace)
	if isRewritten {
		rewritten.Store(before + bytes)
	} else {
		rewritten.Store(before)
	}
	return isRewritten, err
}

// rest leaves the processors and the disk to clients for a while, after a piece.
func (er *eraser) rest(ctx context.Context) {
	p, budget := er.pass, dailyRests
	switch {
	case er.hasDamage(): // a restart would fail meanwhile
		budget = 0
	case er.requests.newestNumber() > p.request: // that must wait for another pass
		budget = 0
	case er.e.space.wasPressed.Load(): // nothing shortens the log during a pass
		budget = 0
	case er.requests.isWaiting():
		budget = forcedRests
	}

	rest := max(0, min(eraseRest*time.Since(p.resumed), maxEraseRest, budget-p.rested))
	async.Sleep(ctx, rest)
	p.rested += rest
	p.resumed = time.Now()
}

// needing returns the shards that need a record up to a mark, those with the oldest records first.
func (er *eraser) needing(mark uint64) []*shard {
	oldest := map[*shard]uint64{}
	er.e.each(func(s *shard) {
		if record := s.needs.Oldest(); record != 0 && record <= mark {
			oldest[s] = record
		}
	})
	return slices.SortedFunc(maps.Keys(oldest), func(a, b *shard) int {
		return cmp.Or(cmp.Compare(oldest[a], oldest[b]), compareIDs(a, b))
	})
}

// complete records a pass that has left no value which was deleted before it began.
func (er *eraser) complete(p *erasePass) {
	since := time.Time{}
	if er.hasDurable.Load() {
		since = p.began
	}
	er.noteUnerased(since)

	if !p.keepsNames {
		er.requests.serve(p)
	}
	er.e.log.Info("erased the deleted values of durable keys from the store's files", "shards", p.shards, "took", p.took.Round(time.Millisecond))
}

// noteMessage counts a leader's message that fills a new replica of durable keys, or replaces one. The caller has the shard's lock.
func (er *eraser) noteMessage(s *shard, m *replica.Message) {
	if s.keyspace == nil || !s.keyspace.IsDurable() {
		return
	}

	_, high := s.Has()
	isNew := high == 0 && !slices.Contains(s.Row().InSync, er.e.number)
	isReplaced := high != 0 && m.IsFullCopy()
	if isNew || isReplaced {
		er.copies.Add(1)
	}
}

// noteKeyspace notes that the store has a shard of a keyspace. The target of a reshard has durable keys if its source does,
// and leaves them in the log if the reshard is aborted.
func (er *eraser) noteKeyspace(st *fsm.State, k *fsm.Keyspace) {
	isDurable := k.IsDurable()
	if k.Staged != nil && !isDurable {
		source, exists := st.Keyspaces.Get(k.Staged.Name)
		isDurable = exists && source.IsDurable()
	}
	if isDurable {
		er.hasDurable.Store(true)
	}
}
