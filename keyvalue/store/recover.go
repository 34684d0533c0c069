package store

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// held is what a store has of a shard.
type held struct {
	Shard      int            `json:"shard"`
	Of         int            `json:"of,omitempty"` // its division; see [replica.ID]
	Epoch      uint64         `json:"epoch"`
	High       replica.Number `json:"high"`
	Generation uint64         `json:"generation,omitempty"`
	// IsEmpty marks a replica without entries. It has no epoch here, so that no release prefers it to one with data.
	IsEmpty bool         `json:"empty,omitempty"`
	Leap    replica.Leap `json:"leap,omitzero"`
	// Version is that of the shard's row which the store has seen, and IsWaiting marks a leader that still awaits its check.
	Version   uint64 `json:"version,omitempty"`
	IsWaiting bool   `json:"waiting,omitempty"`
	// Layout, in an item without a shard, is the newest layout of a resharded keyspace that the store has seen.
	Layout *fsm.StoredLayout `json:"layout,omitempty"`
}

// holds answers with what this store has of a keyspace.
func (s *Store) holds(ctx context.Context, keyspace uint64) ([]held, error) {
	e := s.engine.Load()
	if e == nil {
		return nil, errClosed()
	}
	list := []held{}
	hidesStale := false
	e.seeing.Lock() // in the middle of a split, neither a shard nor its parts might be listed
	e.each(func(r *shard) {
		if r.id.Keyspace != keyspace {
			return
		}
		if r.IsStale() { // it counts as deleted
			hidesStale = true
			return
		}

		h := held{Shard: r.id.Shard, Of: r.id.Division, Generation: r.id.Generation, Leap: r.Leap()}
		h.Version, h.IsWaiting = r.Row().Version, r.AwaitsCheck() && !r.Leads()
		switch epoch, high := r.has(); {
		case high != 0:
			h.Epoch, h.High = epoch, high
		case epoch != 0 && r.keyspace != nil:
			h.IsEmpty = true
		case !h.IsWaiting:
			return
		}
		list = append(list, h)
	})
	e.seeing.Unlock()

	if hidesStale && e.stale.mayBeRecovered(ctx, keyspace) {
		if err := e.stale.erase(ctx, keyspace); err != nil {
			return nil, err
		}
	}

	if layout, has := e.layouts.of(keyspace); has {
		list = append(list, held{Layout: &layout})
	}
	return list, nil
}

// Recovery counts the shards of a recovery.
type Recovery struct {
	// Shards have a leader again, and Empty of them have no data.
	Shards, Empty int
	// Lost of the empty ones may have had data. Of each other one, a replica has survived that never had a key.
	Lost int
}

// Recover gives shards that nobody can serve to the stores that have most of them. That loses what only
// others have, so it is refused while a store does not answer, unless the loss is accepted.
func (s *Store) Recover(ctx context.Context, keyspace string, acceptLoss bool) (total Recovery, err error) {
	var first recovery
	for attempt := range recoverAttempts {
		round, err := s.recoverOnce(ctx, keyspace, acceptLoss)
		if err != nil {
			return total, err
		}
		if attempt == 0 {
			first = round
		}

		total.Shards += round.recovered
		total.Empty, total.Lost = min(first.empty, total.Shards), min(first.lost, total.Shards)
		if round.skipped == 0 {
			return total, nil
		}
	}
	return total, fsm.Errorf(fsm.Unavailable, "keyspace", keyspace, "is only partly recovered, because its shards keep changing").
		WithHint("run the recovery again")
}

// recoverAttempts bounds how often a recovery is repeated for shards that changed meanwhile.
const recoverAttempts = 5

// recovery is the result of one attempt. A shard is skipped if its row has changed since it was
// read, as happens when the leader places shards again just after nodes were declared down.
type recovery struct{ recovered, skipped, empty, lost int }

// needsRecovery reports whether a shard has been served, and has no leader on a node that is up.
func needsRecovery(st *fsm.State, row fsm.Replicas) bool {
	node, exists := st.Nodes.Get(st.NodeWith(row.Leader))
	return row.Epoch != 0 && (!exists || node.State == fsm.NodeStateDown)
}

func (s *Store) recoverOnce(ctx context.Context, keyspace string, acceptLoss bool) (recovery, error) {
	st, found, silent, err := s.findAll(ctx, keyspace)
	if err != nil {
		return recovery{}, err
	}
	var changes []fsm.ReplicaChange
	empty, lost := 0, 0
	for n, row := range st.ReplicasOf(keyspace) {
		if !needsRecovery(st, row) {
			continue
		}
		if node, exists := damagedHolder(st, row); exists {
			return recovery{}, fsm.Errorf(fsm.Conflict, "keyspace", keyspace, "has shards whose data may be in the damaged store of node %s", node).WithHint(salvageHint)
		}
		best := fsm.ReplicaChange{Shard: n, Version: row.Version, Alone: true}
		var most held
		wasEmpty := false
		for store, list := range found {
			h := held{}
			if at := slices.IndexFunc(list, func(h held) bool { return h.Shard == n }); at >= 0 {
				h = list[at]
			}
			// Where the row still says who was in sync, the others may have missed the shard's writes.
			if h.IsEmpty && (len(row.InSync) == 0 || slices.Contains(row.InSync, store)) {
				wasEmpty = true
			}
			if best.Lead == 0 || h.Epoch > most.Epoch || h.Epoch == most.Epoch && h.High > most.High {
				best.Lead, most = store, h
			}
		}
		if best.Lead == 0 {
			continue
		}
		changes = append(changes, best)
		if most.High == 0 {
			empty++
		}
		if most.High == 0 && !wasEmpty {
			lost++
		}
	}
	if len(changes) > 0 && len(silent) > 0 && !acceptLoss {
		if err := s.checkNoneOpens(ctx, st, keyspace); err != nil {
			return recovery{}, err
		}
		return recovery{}, fsm.Errorf(fsm.Conflict, "keyspace", keyspace, "has shards whose newest data may be on unreachable %s", strings.Join(silent, ", ")).
			WithHint("start those nodes with the `store` directory intact, or pass --accept-loss to recover without them; "+
				"a shard without a surviving replica then comes back EMPTY (now %d of the %d to recover)", lost, len(changes))
	}
	if len(changes) == 0 {
		if err = checkLeadersRespond(st, keyspace, found); err != nil {
			err = cmp.Or(s.checkNoneOpens(ctx, st, keyspace), err)
		}
		return recovery{}, err
	}
	res, err := s.cfg.Cluster.Propose(ctx, fsm.ChangeReplicas{Keyspace: keyspace, Term: st.Term(), Changes: changes})
	if err != nil {
		return recovery{}, err
	}
	recovered, _ := res.Value.(int)
	return recovery{recovered: recovered, skipped: len(changes) - recovered, empty: empty, lost: lost}, nil
}

const salvageHint = "keep that node's `store` directory, and run `paceline keyspace salvage`"

// damagedHolder returns a node that is up, and whose damaged store may have every acknowledged write of a shard.
func damagedHolder(st *fsm.State, row fsm.Replicas) (node string, exists bool) {
	for _, store := range st.Stores.All() {
		mayBeInSync := len(row.InSync) == 0 || slices.Contains(row.InSync, store.Number)
		if mayBeInSync && hasCondition(st, store.Node, fsm.ConditionStoreDamaged) {
			return store.Node, true
		}
	}
	return "", false
}

// checkNoneOpens returns an error while a store is opening. That reads all its data, so it can take minutes.
func (s *Store) checkNoneOpens(ctx context.Context, st *fsm.State, keyspace string) error {
	var opening []string
	var mu sync.Mutex
	var wg sync.WaitGroup
	for name, n := range st.Nodes.All() {
		if _, hasFailed := n.Condition(fsm.ConditionStoreDamaged, fsm.ConditionStoreClosed); hasFailed {
			continue
		}

		wg.Go(func() {
			if _, isClosed := s.Probe(ctx, name); isClosed {
				mu.Lock()
				defer mu.Unlock()
				opening = withNode(opening, name)
			}
		})
	}
	wg.Wait()

	if len(opening) == 0 {
		return nil
	}
	return fsm.Errorf(fsm.Conflict, "keyspace", keyspace, "may have its newest data in a store that is still opening, on %s", strings.Join(opening, ", ")).
		WithHint("wait until that store has read its data, and run this again if `paceline status` still reports unavailable shards")
}

// checkLeadersRespond returns an error if shards are led by stores that did not respond. Such shards are
// not served, but cannot be recovered until their nodes are declared down.
func checkLeadersRespond(st *fsm.State, keyspace string, found map[uint64][]held) error {
	var nodes []string
	for _, row := range st.ReplicasOf(keyspace) {
		_, responded := found[row.Leader]
		node := st.NodeWith(row.Leader)
		if !responded && node != "" && !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	if len(nodes) == 0 {
		return nil
	}

	slices.Sort(nodes)
	for _, name := range nodes {
		n, known := st.Nodes.Get(name)
		if !known {
			continue
		}
		if c, has := n.Condition(fsm.ConditionStoreDamaged, fsm.ConditionStoreClosed); has {
			hint := salvageHint
			if c.Type == fsm.ConditionStoreClosed {
				hint = "fix that node's disk first, and see docs/troubleshooting.md#a-damaged-store"
			}
			return fsm.Errorf(fsm.Conflict, "keyspace", keyspace, "has shards on node %s, whose store does not open: %s", name, c.Message).WithHint("%s", hint)
		}
	}
	return fsm.Errorf(fsm.Conflict, "keyspace", keyspace, "has shards on unreachable nodes that are not yet declared down: %s", strings.Join(nodes, ", ")).
		WithHint("wait until `paceline node list` shows them as down, which takes about a minute, and run this again")
}

// findAll returns what every store has of a keyspace, and names those that do not answer. If the cluster has lost a split
// with the end of its log, the shards are split again first: their parts have gone different ways. So it is with a reshard.
func (s *Store) findAll(ctx context.Context, keyspace string) (st *fsm.State, found map[uint64][]held, silent []string, err error) {
	for {
		if st, err = s.cfg.Cluster.StrongState(ctx); err != nil {
			return nil, nil, nil, err
		}
		k, err := s.keyspace(ctx, st, keyspace)
		if err != nil {
			return nil, nil, nil, err
		}
		found, silent = s.askAll(ctx, st, k.ID)
		if layout, isLost := lostLayout(st, k, found); isLost {
			if _, err := s.cfg.Cluster.Propose(ctx, fsm.AdoptLayout{Keyspace: keyspace, Stored: layout}); err != nil {
				return nil, nil, nil, err
			}
			continue
		}

		renumber(k, found)
		finest, other := k.Division(), false
		for _, list := range found {
			for _, h := range list {
				finest, other = max(finest, h.Of), other || h.Of != k.Division()
			}
		}
		if !other {
			return st, found, silent, nil
		}
		if finest != k.Division() {
			if _, err = s.split(ctx, keyspace, finest, 0); err != nil {
				return nil, nil, nil, err
			}
		}
		if !async.Sleep(ctx, retryEvery) { // until all stores have seen the split
			return nil, nil, nil, ctx.Err()
		}
	}
}

// lostLayout returns the newest layout that a store has seen and the cluster has lost.
func lostLayout(st *fsm.State, k *fsm.Keyspace, found map[uint64][]held) (newest fsm.StoredLayout, isLost bool) {
	for _, list := range found {
		for _, h := range list {
			if h.Layout != nil && h.Layout.Revision > newest.Revision && st.HasLostSwitch(k, *h.Layout) {
				newest, isLost = *h.Layout, true
			}
		}
	}
	return newest, isLost
}

// renumber gives shards their numbers in the keyspace's layout, and leaves out those of other generations.
func renumber(k *fsm.Keyspace, found map[uint64][]held) {
	for store, list := range found {
		var own []held
		for _, h := range list {
			n, isCurrent := replica.ID{Keyspace: k.ID, Shard: h.Shard, Division: h.Of, Generation: h.Generation}.NumberIn(k)
			if isCurrent {
				h.Shard = n
			}

			isOtherDivision := h.Generation == k.Generation && h.Of != k.Division()
			if h.Layout == nil && (isCurrent || isOtherDivision) {
				own = append(own, h)
			}
		}
		found[store] = own
	}
}

// askAll asks every store what it has of a keyspace, and names those that do not answer.
func (s *Store) askAll(ctx context.Context, st *fsm.State, keyspace uint64) (found map[uint64][]held, silent []string) {
	found = map[uint64][]held{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for id, store := range st.Stores.All() {
		wg.Go(func() {
			list, err := []held(nil), ErrNotSent
			if store.Node != "" {
				list, err = callHolds.Ask(ctx, s.cfg.Cluster.Call, store.Node, keyspace)
			}
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				found[store.Number] = list
			case store.Node == "":
				silent = append(silent, "store "+id)
			default:
				silent = append(silent, "node "+store.Node)
			}
		})
	}
	wg.Wait()
	slices.Sort(silent)
	return found, silent
}
