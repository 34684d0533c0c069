package store

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	// The time between two rounds of checks grows from minCheckPause to maxCheckPause while no row changes.
	minCheckPause = 20 * time.Millisecond
	maxCheckPause = 500 * time.Millisecond
	// maxCheckWait is how long an unchecked replica that was appointed waits for another one, before it leads all the same.
	maxCheckWait = 20 * time.Second
	// maxFormerWait takes its place if no other store is in sync. It covers nodes that start together.
	maxFormerWait = 5 * time.Second
	// maxOpeningWait takes the place of both while the other store is reading its log, or responds and cannot lead yet.
	// It counts from that store's last progress.
	maxOpeningWait = 5 * time.Minute
	// holdsTimeout lets a candidate ask several times within maxCheckWait.
	holdsTimeout = 5 * time.Second
)

// hasUnchecked is the response to [callServes] of a store with unchecked replicas in sync. Others respond with nothing.
const hasUnchecked = "u"

// candidate is a shard that awaits its check, or is retained, in an epoch.
type candidate struct {
	*shard
	epoch uint64
}

// lock locks the shard if it is still a candidate in that epoch, and the newest state has no later one.
func (c candidate) lock(newest *fsm.State) (row fsm.Replicas, isLocked bool) {
	c.mu.Lock()
	if (c.AwaitsCheck() || c.IsRetained()) && c.Row().Epoch == c.epoch {
		k, exists := newest.Keyspaces.Get(c.keyspace.Name)
		row, _ = newest.ReplicasAt(c.keyspace.Name, c.number)
		if exists && row.Epoch == c.epoch && replica.IDOf(k, c.number) == c.id { // a reshard may have renumbered it
			return row, true
		}
	}
	c.mu.Unlock()
	return row, false
}

// question is what another store is asked: how far its replicas of a keyspace are.
type question struct{ store, keyspace uint64 }

// checker has the replicas that came from the disk compared with others, before they lead or are deleted. A witness is
// another in-sync store. See ADR 99.
type checker struct {
	*engine
	// waiting is since when each shard has waited while this node reached the cluster.
	waiting map[*shard]time.Time
	asking  sync.Map // the questions that are under way
	heard   sync.Map // when each store last responded, if only that it is still reading its log
	// progress has the last [replayProgress] of each store that was still reading its log.
	progress sync.Map
	// ruledOut has a [former] for each store out of sync that has no better replica than a candidate.
	ruledOut sync.Map
	// outranked has the time at which each candidate last found a witness ahead.
	outranked sync.Map
	// offered has the newest version of the row by which each candidate has proposed that a [former] lead.
	offered sync.Map
}

// former is a store that should have a candidate's shard, and is not in sync. It may have been, so it can have writes that the only
// disk in sync has lost.
type former struct {
	candidate
	store uint64
}

// check has unchecked and retained replicas compared with others, until ctx ends.
func (e *engine) check(ctx context.Context) {
	ctx = fsm.WithActor(ctx, "store of "+e.node)
	c := &checker{engine: e}
	backoff := async.Backoff{First: minCheckPause, Max: maxCheckPause}
	for pause := backoff.First; ; pause = backoff.Next(pause) {
		candidates, isIdle := c.scan()
		c.advance(ctx, candidates)

		var again <-chan time.Time
		if !isIdle {
			again = time.After(pause)
		}
		select {
		case <-again:
		case <-e.wakeCheck:
			pause = backoff.First
		case <-ctx.Done():
			return
		}
	}
}

// scan returns the shards that wait for another store's response, and whether none will before a row changes.
func (c *checker) scan() (candidates []candidate, isIdle bool) {
	c.seeing.Lock() // or a split could hide shards
	defer c.seeing.Unlock()

	isChecked, isIdle := true, true
	c.each(func(s *shard) {
		if s.IsUnchecked() && slices.Contains(s.Row().InSync, c.number) {
			isChecked = false
		}
		isIdle = isIdle && !s.IsInDoubt()
		if s.AwaitsCheck() || s.IsRetained() {
			candidates = append(candidates, candidate{s, s.Row().Epoch})
		}
	})
	c.isChecked.Store(isChecked)
	return candidates, isIdle
}

// advance asks the stores that the candidates wait for.
func (c *checker) advance(ctx context.Context, candidates []candidate) {
	waited := c.waiting
	c.waiting = map[*shard]time.Time{}
	if len(candidates) == 0 {
		c.ruledOut.Clear()
		c.outranked.Clear()
		c.offered.Clear()
		return
	}

	st, err := c.newestState(ctx)
	if err != nil { // the others may be well, and this node cut off: the wait begins again
		return
	}

	questions := map[question][]candidate{}
	for _, s := range candidates {
		since, has := waited[s.shard]
		if !has {
			since = time.Now()
		}
		c.waiting[s.shard] = since

		for _, store := range c.awaited(st, s, time.Since(since)) {
			q := question{store, s.id.Keyspace}
			questions[q] = append(questions[q], s)
		}
	}

	for q, list := range questions {
		if _, isOpen := c.asking.LoadOrStore(q, true); !isOpen {
			c.wg.Go(func() {
				defer c.asking.Delete(q)
				if q.store == c.number {
					c.withdraw(ctx, st, list)
				} else {
					c.consult(ctx, st, q, list)
				}
			})
		}
	}
}

// awaited returns the stores to ask for a candidate. One that has waited long enough goes on without them.
func (c *checker) awaited(st *fsm.State, s candidate, waited time.Duration) []uint64 {
	row, isLocked := s.lock(st)
	if !isLocked {
		return nil
	}
	defer s.mu.Unlock()

	if s.IsRetained() { // it may be the last good copy, so it waits without a limit
		return c.witnesses(st, []uint64{row.Leader})
	}

	witnesses := c.witnesses(st, row.InSync)
	if len(witnesses) == 0 {
		return c.awaitedFormers(st, s, row, waited)
	}

	if !s.Leads() && c.hasWaitedEnough(st, witnesses, waited, maxCheckWait) {
		s.LeadUnchecked()
		c.beganToLead(s.shard)
	}
	return witnesses
}

// awaitedFormers is [checker.awaited] for the only replica in sync. It returns this store if that must first
// [checker.withdraw] an offer. The caller has the shard's lock.
func (c *checker) awaitedFormers(st *fsm.State, s candidate, row fsm.Replicas, waited time.Duration) []uint64 {
	formers := slices.DeleteFunc(c.witnesses(st, s.Targets()), func(store uint64) bool {
		_, isRuledOut := c.ruledOut.Load(former{s, store})
		return isRuledOut
	})
	if len(formers) > 0 && !c.hasWaitedEnough(st, formers, waited, maxFormerWait) {
		return formers
	}
	if c.isOffered(s, row) {
		return []uint64{c.number}
	}

	s.LeadAlone()
	c.beganToLead(s.shard)
	return nil
}

// isOffered reports whether a proposal that a [former] lead may still be applied to a row, or to a later one.
func (c *checker) isOffered(s candidate, row fsm.Replicas) bool {
	version, has := c.offered.Load(s)
	return has && version.(uint64) >= row.Version
}

// withdraw gives the candidates' rows new versions, so that no earlier offer is applied. A [former] that was appointed late
// would lack the writes that a candidate has committed alone.
func (c *checker) withdraw(ctx context.Context, st *fsm.State, candidates []candidate) {
	changes := map[uint64][]fsm.ReplicaChange{}
	for _, s := range candidates {
		if row, isLocked := s.lock(st); isLocked {
			changes[s.keyspace.ID] = append(changes[s.keyspace.ID], fsm.ReplicaChange{Shard: s.number, Version: row.Version})
			s.mu.Unlock()
		}
	}
	c.propose(ctx, st, changes)
}

// hasWaitedEnough reports whether a wait for some stores is over its limit, which is higher while one of them is expected.
func (c *checker) hasWaitedEnough(st *fsm.State, stores []uint64, waited, limit time.Duration) bool {
	isExpected := slices.ContainsFunc(stores, func(store uint64) bool { return c.isExpected(st, store) })
	isStuck := waited > maxOpeningWait && !slices.ContainsFunc(stores, c.hasProgressed)
	return isStuck || (waited > limit && !isExpected)
}

// replayProgress is how many records a store has read, and since when that is known.
type replayProgress struct {
	records uint64
	since   time.Time
}

// noteProgress asks a closed store how far it has read its log.
func (c *checker) noteProgress(ctx context.Context, store uint64, node string) {
	records, err := callReplayed.Ask(ctx, c.cluster.Call, node, rpc.None{})
	if last, isKnown := c.progress.Load(store); err == nil && records > 0 && (!isKnown || records > last.(replayProgress).records) {
		c.progress.Store(store, replayProgress{records, time.Now()})
	}
}

func (c *checker) hasProgressed(store uint64) bool {
	last, isKnown := c.progress.Load(store)
	return isKnown && time.Since(last.(replayProgress).since) < maxOpeningWait
}

// witnesses returns the stores of a list that other nodes have.
func (e *engine) witnesses(st *fsm.State, stores []uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(stores), func(n uint64) bool { return n == e.number || st.NodeWith(n) == "" })
}

// witnessNodes names the nodes of a shard's witnesses. The caller has the shard's lock.
func (e *engine) witnessNodes(s *shard) string {
	st := e.seen.Load()
	var nodes []string
	for _, store := range e.witnesses(st, s.Row().InSync) {
		nodes = append(nodes, st.NodeWith(store))
	}
	return strings.Join(nodes, " or ")
}

// isExpected reports whether a store is about to take part: it responds, and its node has found no fault in it.
func (c *checker) isExpected(st *fsm.State, store uint64) bool {
	at, has := c.heard.Load(store)
	node, exists := st.Nodes.Get(st.NodeWith(store))
	if !has || !exists || time.Since(at.(time.Time)) > holdsTimeout {
		return false
	}

	_, hasFailed := node.Condition(fsm.ConditionStoreDamaged, fsm.ConditionStoreClosed)
	return !hasFailed
}

func (c *checker) newestState(ctx context.Context) (*fsm.State, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return c.cluster.StrongState(ctx)
}

// consult compares candidates with another store. Each then leads, is handed over to that store, becomes stale, or is released.
func (c *checker) consult(ctx context.Context, before *fsm.State, q question, candidates []candidate) {
	node := before.NodeWith(q.store)
	list, err := askHolds(ctx, c.cluster, node, q.keyspace)
	if err == nil || isClosed(err) {
		c.heard.Store(q.store, time.Now())
	}
	if isClosed(err) {
		c.noteProgress(ctx, q.store, node)
	}
	if err != nil {
		return
	}

	// The response does not name its store, and a store that is out of sync may have deleted its replica.
	st, err := c.newestState(ctx)
	if err != nil {
		return
	}
	asked, _ := before.StoreOn(node)
	if now, has := st.StoreOn(node); !has || now.Number != asked.Number || now.Since != asked.Since {
		return
	}

	report := newHoldings(q.keyspace, list)
	changes := map[uint64][]fsm.ReplicaChange{}
	var retained []retainedReplica
	for _, s := range candidates {
		row, isLocked := s.lock(st)
		if !isLocked {
			continue
		}

		switch h, isKnown := report.of(s.id); {
		case !isKnown:
		case s.AwaitsCheck() && len(c.witnesses(st, row.InSync)) == 0:
			if c.isBetterFormer(former{s, q.store}, h, row) {
				change := fsm.ReplicaChange{Shard: s.number, Version: row.Version, Add: q.store, Seen: st.Revision(), Lead: q.store}
				changes[s.keyspace.ID] = append(changes[s.keyspace.ID], change)
			}
		case !slices.Contains(row.InSync, q.store):
		case s.IsRetained() && h.IsWaiting: // the leader has no leap yet
		case s.IsRetained():
			retained = append(retained, retainedReplica{s, h})
		case !s.IsBehind(h.Epoch, h.High) && c.isHandingOver(s): // a new epoch would rank it above the better replica
		case s.Compare(h.Epoch, h.High):
			c.outranked.Store(s, time.Now())
			change := fsm.ReplicaChange{Shard: s.number, Version: row.Version, Lead: q.store}
			changes[s.keyspace.ID] = append(changes[s.keyspace.ID], change)
		default:
			c.beganToLead(s.shard)
		}
		s.mu.Unlock()
	}
	c.propose(ctx, st, changes)
	c.release(ctx, st, node, retained)
}

// isHandingOver reports whether a candidate has just found a witness ahead, which is to lead.
func (c *checker) isHandingOver(s candidate) bool {
	at, has := c.outranked.Load(s)
	return has && time.Since(at.(time.Time)) < holdsTimeout
}

// isBetterFormer reports whether a store out of sync must join and lead, given what it holds. It has to have seen the very row
// that the change names, because by another one it may delete its replica. The caller has the shard's lock.
func (c *checker) isBetterFormer(f former, h held, row fsm.Replicas) bool {
	if h.Version == 0 || !f.IsBehind(h.Epoch, h.High) {
		c.ruledOut.Store(f, true)
		wake(c.wakeCheck)
		return false
	}
	if h.Version != row.Version || f.Leads() {
		return false
	}

	if !c.isOffered(f.candidate, row) {
		c.offered.Store(f.candidate, row.Version)
	}
	return true
}

// beganToLead does for one shard what [engine.see] does after a takeover. The caller has the shard's lock.
func (e *engine) beganToLead(s *shard) {
	s.leads.Store(true)
	e.spread(s)
	e.hook.see(s)
	wake(e.resharder.wake)
}

// askHolds asks the store of a node what it has of a keyspace.
func askHolds(ctx context.Context, c Cluster, node string, keyspace uint64) (list []held, err error) {
	ctx, cancel := context.WithTimeout(ctx, holdsTimeout)
	defer cancel()

	return callHolds.Ask(ctx, c.Call, node, keyspace)
}

// holdings is a store's response to [callHolds].
type holdings struct {
	byID map[replica.ID]held
	// divisions has one shard of each division and generation.
	divisions []replica.ID
}

func newHoldings(keyspace uint64, list []held) holdings {
	all := holdings{byID: map[replica.ID]held{}}
	for _, h := range list {
		if h.Layout != nil {
			continue
		}

		id := replica.ID{Keyspace: keyspace, Shard: h.Shard, Division: h.Of, Generation: h.Generation}
		all.byID[id] = h
		id.Shard = 0
		if !slices.Contains(all.divisions, id) {
			all.divisions = append(all.divisions, id)
		}
	}
	return all
}

// of returns what the store has of a shard. That is not known while the store has not seen the
// keyspace's last split.
func (all holdings) of(id replica.ID) (h held, isKnown bool) {
	for _, other := range all.divisions {
		if other.Generation == id.Generation && other.Division < id.Division {
			return h, false
		}
	}
	return all.byID[id], true
}

// IsChecked reports whether the store of a node responds, and no replica that it has in sync is unchecked. A store of an
// earlier release counts as checked.
func (s *Store) IsChecked(ctx context.Context, node string) bool {
	answer, err := probe(ctx, s.cfg.Cluster, node)
	return err == nil && string(answer) != hasUnchecked
}
