package store

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// salvagePlan says how a damaged store gets its shards back, or what it waits for.
type salvagePlan struct {
	shards []plannedShard
	loss   loss
	// opening are the nodes with a store in sync that is still reading its files.
	opening []string
	// withholding are the nodes with a store that serves and may have missing writes, but has not listed its fragments.
	withholding []string
}

// ownShard is a shard that belongs into the new log.
type ownShard struct {
	id     replica.ID
	number int
	row    fsm.Replicas
}

// plannedShard is such a shard with its sources. Those of a multi shard are merged without a chain.
type plannedShard struct {
	ownShard
	isMulti   bool
	isDurable bool
	sources   []remoteSource
	chain     replica.SalvagePlan
}

// survey has the responses of the stores about one keyspace.
type survey struct {
	sources []remoteSource
	// extents has those of each source, by shard.
	extents []map[int][]replica.Extent
	// failures has the errors of the other nodes.
	failures map[string]error
}

// plan asks all stores for their fragments, and plans each shard of this store.
func (s *salvager) plan(ctx context.Context, refusal retirement) (p salvagePlan, err error) {
	st := refusal.state
	for _, k := range st.Keyspaces.All() {
		shards := s.remains.ownShards(st, k)
		if len(shards) == 0 {
			continue
		}

		found := s.survey(ctx, st, k)
		if err := found.failures[s.cfg.Node]; err != nil {
			return p, err
		}
		for _, shard := range shards {
			planned := found.planShard(k, shard, s.cfg.Node)
			p.shards = append(p.shards, planned)
			p.judge(refusal, k, planned, found)
		}
	}

	// A write to an open source ends a merge. Such shards come first, so that little work is repeated.
	slices.SortStableFunc(p.shards, func(a, b plannedShard) int { return cmp.Compare(b.openSources(), a.openSources()) })
	return p, nil
}

// ownShards returns the shards of a keyspace in which the store is in sync. Where no row says who is, they are those of which
// the log has anything.
func (r *remains) ownShards(st *fsm.State, k *fsm.Keyspace) (shards []ownShard) {
	if k.InMemory {
		return nil
	}

	stored := sync.OnceValue(func() map[int][]replica.Extent {
		keyspace := replica.IDOf(k, 0).Keyspace
		extents := r.inventory(keyspace, nil).Extents
		for _, id := range r.multiShards(keyspace) {
			extents = append(extents, replica.Extent{Shard: id})
		}
		return extentsByShard(k, extents)
	})
	for n, row := range st.ReplicasOf(k.Name) {
		isUnknown := row.Epoch != 0 && len(row.InSync) == 0
		if slices.Contains(row.InSync, r.store.Number) || (isUnknown && len(stored()[n]) > 0) {
			shards = append(shards, ownShard{replica.IDOf(k, n), n, row})
		}
	}
	return shards
}

// extentsByShard lists each extent under the shards whose keys it may have.
func extentsByShard(k *fsm.Keyspace, extents []replica.Extent) map[int][]replica.Extent {
	byShard := map[int][]replica.Extent{}
	for _, x := range extents {
		first, count := 0, 0
		if n, isCurrent := x.Shard.NumberIn(k); isCurrent {
			first, count = n, 1
		} else if x.Shard.Generation == k.Generation {
			first, count = x.Shard.In(k)
		}

		for n := first; n < first+count; n++ {
			byShard[n] = append(byShard[n], x)
		}
	}
	return byShard
}

// survey asks this store and every other one that a node has.
func (s *salvager) survey(ctx context.Context, st *fsm.State, k *fsm.Keyspace) survey {
	nodes := []string{s.cfg.Node}
	for _, store := range st.Stores.All() {
		nodes = withNode(nodes, store.Node)
	}

	inventories, errs := make([]inventory, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for n, node := range nodes {
		wg.Go(func() {
			inventories[n], errs[n] = callExtents.Ask(ctx, s.cfg.Cluster.CallFiles, node, replica.IDOf(k, 0).Keyspace)
		})
	}
	wg.Wait()

	found := survey{failures: map[string]error{}}
	for n, node := range nodes {
		if errs[n] != nil {
			found.failures[node] = errs[n]
			continue
		}
		found.sources = append(found.sources, remoteSource{s.cfg.Cluster, node, inventories[n]})
		found.extents = append(found.extents, extentsByShard(k, inventories[n].Extents))
	}
	return found
}

func (found survey) planShard(k *fsm.Keyspace, shard ownShard, ownNode string) plannedShard {
	if k.Multi() { // a hole may hide a write that only this replica had, so the verdict stays "in doubt"
		isOutOfSync := func(s remoteSource) bool { return !shard.mayBeInSync(s.Store) }
		return plannedShard{ownShard: shard, isMulti: true, sources: slices.DeleteFunc(slices.Clone(found.sources), isOutOfSync)}
	}

	sources := make([]replica.Source, len(found.sources))
	for n, s := range found.sources {
		sources[n] = replica.Source{
			Store: s.Store, IsOwn: s.node == ownNode, IsOpen: s.IsOpen, HasLostHistory: s.HasLostHistory, Holes: s.Holes, Extents: found.extents[n][shard.number],
		}
	}
	return plannedShard{ownShard: shard, isDurable: k.IsDurable(), sources: found.sources, chain: replica.PlanSalvage(k, shard.number, shard.row, sources)}
}

// holesFor counts the holes of each store that may have anything of a shard.
func (found survey) holesFor(shard plannedShard) map[uint64]int {
	holes := map[uint64]int{}
	for n, s := range found.sources {
		if shard.mayBeInSync(s.Store) || len(found.extents[n][shard.number]) > 0 {
			holes[s.Store] = s.Holes
		}
	}
	return holes
}

func (s ownShard) mayBeInSync(store uint64) bool {
	return len(s.row.InSync) == 0 || slices.Contains(s.row.InSync, store)
}

// openSources counts the open stores that are in sync.
func (s plannedShard) openSources() (count int) {
	for _, source := range s.sources {
		if source.IsOpen && s.mayBeInSync(source.Store) {
			count++
		}
	}
	return count
}

// judge adds what a shard has lost to the plan, and the nodes whose stores are in sync and have not responded.
func (p *salvagePlan) judge(refusal retirement, k *fsm.Keyspace, shard plannedShard, found survey) {
	st := refusal.state
	isWhole := shard.chain.Verdict == replica.Whole
	isAnySilent := false
	for node, err := range found.failures {
		store, _ := st.StoreOn(node)
		if !shard.mayBeInSync(store.Number) {
			continue
		}

		isAnySilent = true
		switch {
		case isClosed(err) && !hasCondition(st, node, fsm.ConditionStoreClosed): // it may have a tail that no other log shows
			p.opening = withNode(p.opening, node)
		case isWhole:
		case refusal.isWitness(store):
			p.withholding = withNode(p.withholding, node)
		default:
			p.loss.Silent = withNode(p.loss.Silent, node)
		}
	}
	if isWhole {
		return
	}

	p.loss.Shards = append(p.loss.Shards, shardLoss{
		Keyspace: k.Name, ID: shard.id, Shard: shard.number, Missing: shard.chain.Missing, IsCounted: shard.chain.IsCounted,
		holes: found.holesFor(shard), hasOpenSource: shard.openSources() > 0,
	})
	p.loss.IsEveryReplicaDamaged = p.loss.IsEveryReplicaDamaged || (!isAnySilent && shard.openSources() == 0)
}

func hasCondition(st *fsm.State, node string, kind fsm.ConditionType) bool {
	n, exists := st.Nodes.Get(node)
	if !exists || n.State == fsm.NodeStateDown {
		return false
	}
	_, has := n.Condition(kind)
	return has
}

// covers reports whether the plan has every shard that belongs into the new log by a newer state.
func (p *salvagePlan) covers(st *fsm.State, r *remains) bool {
	planned := map[replica.ID]bool{}
	for _, shard := range p.shards {
		planned[shard.id] = true
	}

	for _, k := range st.Keyspaces.All() {
		if slices.ContainsFunc(r.ownShards(st, k), func(s ownShard) bool { return !planned[s.id] }) {
			return false
		}
	}
	return true
}
