package alarms

import (
	"cmp"
	"maps"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

// MaxInFlight is how many alarms one node delivers at a time to a group that has no concurrency of its own.
const MaxInFlight = 32

// lane is a shard of a group's map. Its alarms wait together while its owner has no capacity.
type lane int

// limits says how many alarms one node may send to each owner of a group. It is immutable.
type limits struct {
	state *fsm.State
	// shardMap is nil if the group has no concurrency. All its alarms are then in one lane, and count against no owner.
	shardMap *fsm.Keyspace
	// owners has, by lane, the instance that gets the next request, or "".
	owners []string
	shares map[string]int
}

// limitsOf divides the concurrency of each instance among the nodes that deliver its alarms, which are the leaders of the
// stored shards with its keys. Usually that is only the instance's own node.
func limitsOf(st *fsm.State, group, node string) *limits {
	l := &limits{state: st, shares: map[string]int{}}
	g, exists := st.Groups.Get(group)
	shardMap, data, isDurable := st.DurableKeyspaces(group)
	if !exists || !isDurable || !g.Service.IsDurable() || g.Service.RouteByShard.Alarms.Concurrency == 0 {
		l.shares[""] = MaxInFlight
		return l
	}

	l.shardMap = shardMap
	stored := st.ReplicasOf(data.Name)
	led := map[string]map[string]int{} // by owner and node
	for n, shard := range st.ShardsOf(shardMap.Name) {
		owner := ownerOf(st, group, shard)
		l.owners = append(l.owners, owner)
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
		l.shares[owner] = divide(g.Service.RouteByShard.Alarms.Concurrency, byNode)[node]
	}
	return l
}

// ownerOf returns the instance that gets the next request for a shard, or "".
func ownerOf(st *fsm.State, group string, shard fsm.Shard) string {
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

// divide gives each node one place, and the rest in proportion to its weight. So the sum exceeds the total only if there
// are more nodes than places.
func divide(total int, weights map[string]int) map[string]int {
	nodes := slices.SortedFunc(maps.Keys(weights), func(a, b string) int {
		return cmp.Or(cmp.Compare(weights[a], weights[b]), cmp.Compare(a, b))
	})
	weightLeft := 0
	for _, weight := range weights {
		weightLeft += weight
	}

	shares, placesLeft := map[string]int{}, max(0, total-len(nodes))
	for _, node := range nodes { // the heaviest is last, and gets what rounding has left
		extra := placesLeft * weights[node] / weightLeft
		shares[node] = 1 + extra
		placesLeft -= extra
		weightLeft -= weights[node]
	}
	return shares
}

// isPerOwner reports whether the group has a concurrency, so that more instances get more alarms.
func (l *limits) isPerOwner() bool { return l.shardMap != nil }

func (l *limits) laneOf(key string) lane {
	if !l.isPerOwner() {
		return 0
	}

	n, _ := sharding.ShardOf(l.shardMap, key) // the proxy reports a key that has no shard
	return lane(n)
}

// ownerAt returns the owner of a lane. It is "" for a lane that a reshard has removed.
func (l *limits) ownerAt(n lane) string {
	if int(n) >= len(l.owners) {
		return ""
	}
	return l.owners[n]
}

// shareOf returns the node's limit for an owner. It is at least 1, because a key with braces is stored outside of its shard's slots.
func (l *limits) shareOf(owner string) int { return max(1, l.shares[owner]) }
