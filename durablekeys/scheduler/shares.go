package scheduler

import (
	"cmp"
	"maps"
	"slices"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

// MaxInFlight is how many slots one node has for a group that has no concurrency of its own.
const MaxInFlight = 32

// shares says how many slots one node has at each owner of a group. It is immutable.
type shares struct {
	state       *fsm.State
	concurrency int
	// shardMap is nil if the group has no concurrency. All its work then counts against the owner "".
	shardMap *fsm.Keyspace
	// owners has, by shard, the instance that gets the next request, or "".
	owners  []string
	byOwner map[string]int
	// ofTasks has the slots for tasks.
	ofTasks *shares
}

// sharesOf returns those of a group in the newest state.
func (q *Queue) sharesOf(group string) *shares {
	st := q.cluster.State()
	if known, exists := q.shares.Load(group); exists && known.(*shares).state == st {
		return known.(*shares)
	}

	var route fsm.ShardRoute
	if g, exists := st.Groups.Get(group); exists && g.Service.IsDurable() {
		route = *g.Service.RouteByShard
	}

	s := divideSlots(st, group, q.node, route.Alarms.Concurrency)
	s.ofTasks = divideSlots(st, group, q.node, cmp.Or(route.TaskConcurrency, durablekeys.DefaultTaskConcurrency))
	q.shares.Store(group, s)
	return s
}

// divideSlots divides the concurrency of each instance among the nodes that send it work, which are the leaders of the
// stored shards with its keys. Usually that is only the instance's own node.
func divideSlots(st *fsm.State, group, node string, concurrency int) *shares {
	s := &shares{state: st, concurrency: MaxInFlight, byOwner: map[string]int{}}
	shardMap, data, isDurable := st.DurableKeyspaces(group)
	if !isDurable || concurrency == 0 {
		s.byOwner[""] = MaxInFlight
		return s
	}

	s.shardMap, s.concurrency = shardMap, concurrency
	stored := st.ReplicasOf(data.Name)
	led := map[string]map[string]int{} // by owner and node
	for n, shard := range st.ShardsOf(shardMap.Name) {
		owner := NextOwner(st, group, shard)
		s.owners = append(s.owners, owner)
		if led[owner] == nil {
			led[owner] = map[string]int{}
		}

		for _, replicas := range overlapping(stored, shardMap, n) {
			if leader := st.NodeWith(replicas.Leader); leader != "" {
				led[owner][leader]++
			}
		}
	}

	for owner, byNode := range led {
		s.byOwner[owner] = divide(s.concurrency, byNode)[node]
	}
	return s
}

// NextOwner returns the instance that gets the next request for a shard, or "".
func NextOwner(st *fsm.State, group string, shard fsm.Shard) string {
	if owner := cmp.Or(shard.Next, shard.Owner); st.OwnsShards(group, owner) {
		return owner
	}
	return ""
}

// overlapping returns the stored shards that have the keys of one shard of the map.
func overlapping(stored []fsm.Replicas, shardMap *fsm.Keyspace, shard int) []fsm.Replicas {
	if shardMap.Strategy != fsm.ByHash || len(stored) == 0 {
		return stored
	}

	first, last := fsm.SlotsOfShard(shard, shardMap.Shards)
	return stored[fsm.ShardOfSlot(first, len(stored)) : fsm.ShardOfSlot(last, len(stored))+1]
}

// divide gives each node one slot, and the rest in proportion to its weight. So the sum exceeds the total only if there
// are more nodes than slots.
func divide(total int, weights map[string]int) map[string]int {
	nodes := slices.SortedFunc(maps.Keys(weights), func(a, b string) int {
		return cmp.Or(cmp.Compare(weights[a], weights[b]), cmp.Compare(a, b))
	})
	weightLeft := 0
	for _, weight := range weights {
		weightLeft += weight
	}

	shares, slotsLeft := map[string]int{}, max(0, total-len(nodes))
	for _, node := range nodes { // the heaviest is last, and gets what rounding has left
		extra := slotsLeft * weights[node] / weightLeft
		shares[node] = 1 + extra
		slotsLeft -= extra
		weightLeft -= weights[node]
	}
	return shares
}

// choose returns the shares for tasks, or those for the other kinds.
func (s *shares) choose(isTask bool) *shares {
	if isTask {
		return s.ofTasks
	}
	return s
}

// isPerOwner reports whether the group has a concurrency, so that more instances get more work.
func (s *shares) isPerOwner() bool { return s.shardMap != nil }

// ownerOf returns the owner whose slots a key's work takes.
func (s *shares) ownerOf(key string) string {
	if !s.isPerOwner() {
		return ""
	}
	if n, err := sharding.ShardOf(s.shardMap, key); err == nil && n < len(s.owners) {
		return s.owners[n]
	}
	return "" // the proxy reports a key that has no shard
}

// receiverOf returns names for the key that gets a job, and for its owner. Those of another group differ from this one's.
func (s *shares) receiverOf(job Job) (key, owner string) {
	if job.ToGroup == "" {
		return job.To, s.ownerOf(job.To)
	}

	key = job.ToGroup + "/" + job.To
	shard, isMapped := entries.ShardOf(s.state, job.ToGroup, job.To)
	if !isMapped { // a program can name any number of groups that do not exist
		return key, "/"
	}
	return key, job.ToGroup + "/" + NextOwner(s.state, job.ToGroup, shard)
}

// of returns the node's slots at an owner. That is at least 1, because a key with braces is stored outside of its shard's hash slots.
func (s *shares) of(owner string) int { return max(1, s.byOwner[owner]) }

func (s *shares) hasSameOwners(other *shares) bool {
	return s == other || (s.concurrency == other.concurrency && slices.Equal(s.ofTasks.owners, other.ofTasks.owners))
}
