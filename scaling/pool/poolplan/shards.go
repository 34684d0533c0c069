package poolplan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/sharding"
)

const (
	// A pool grows when the stores together are fuller than growPercent, above which no replica moves to even out the
	// nodes. It shrinks only as long as they stay below shrinkPercent.
	growPercent   = 80
	shrinkPercent = 65
	// attachTime is how long a node may take from joining to attaching its store.
	attachTime = time.Minute
)

// layout is where the replica planner would put the shards of the keyspaces that nodes store.
type layout struct {
	keyspaces []*fsm.Keyspace
	// targets has the nodes of each shard by keyspace, without those that are drained.
	targets map[string][][]*fsm.Node
	// hosts are the nodes that have a store and stay.
	hosts []string
}

func planLayout(s *fsm.State, in Input) layout {
	l := layout{targets: map[string][][]*fsm.Node{}}
	for _, k := range s.Keyspaces.All() {
		if k.IsStored() {
			l.keyspaces = append(l.keyspaces, k)
		}
	}
	if len(l.keyspaces) == 0 {
		return l
	}

	for _, st := range s.Stores.All() {
		n, exists := s.Nodes.Get(st.Node)
		if exists && n.State == fsm.NodeStateReady {
			l.hosts = append(l.hosts, n.Name)
		}
	}

	var memory *sharding.Capacity
	if in.Memory != nil {
		memory = sharding.NewCapacity(s, in.Memory)
	}
	for _, k := range l.keyspaces {
		rows := s.ReplicasOf(k.Name)
		plans, _ := sharding.PlanReplicasWithin(s, k, in.Now, memory)
		for _, plan := range plans {
			rows[plan.Shard].Target = plan.Target
		}
		for _, row := range rows {
			l.targets[k.Name] = append(l.targets[k.Name], stayingNodes(s, row.Target))
		}
	}
	return l
}

func stayingNodes(s *fsm.State, names []string) (nodes []*fsm.Node) {
	for _, name := range names {
		if n, exists := s.Nodes.Get(name); exists && !n.Drained() {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

const diskSpace = "disk space"

// fullResource returns "memory" or diskSpace if the data takes more than a percentage of it; "" otherwise.
func (l layout) fullResource(percent int64, reports map[string]sharding.NodeMemory, leaving []candidate) string {
	if l.isFullerThan(percent, reports, leaving) {
		return "memory"
	}

	disks := map[string]sharding.NodeMemory{}
	for node, r := range reports {
		disks[node] = sharding.NodeMemory{Bytes: r.DiskBytes, Limit: r.DiskLimit}
	}
	if slices.ContainsFunc(l.keyspaces, (*fsm.Keyspace).IsDurable) && l.isFullerThan(percent, disks, leaving) {
		return diskSpace
	}
	return ""
}

// isFullerThan reports whether the data that cannot be evicted takes more than a percentage of the hosts' limits.
// It includes the data of nodes that are about to leave.
func (l layout) isFullerThan(percent int64, reports map[string]sharding.NodeMemory, leaving []candidate) bool {
	var used, limit int64
	for _, node := range l.hosts {
		r := reports[node]
		if r.Limit == 0 {
			return false
		}
		used += r.Bytes - r.Evictable
		limit += r.Limit
	}
	for _, c := range leaving {
		used += reports[c.node].Bytes - reports[c.node].Evictable
	}
	return used*100 > limit*percent && limit > 0
}

// growForReplicas adds nodes for replicas that find none. For memory or disk space it adds one at a time, because only a node that
// has joined says how much it stores.
func (p *planner) growForReplicas() {
	l := p.layout()
	if len(l.keyspaces) == 0 {
		return
	}

	coming := p.comingStores()
	k := slices.MaxFunc(l.keyspaces, func(a, b *fsm.Keyspace) int { return a.Replicas - b.Replicas })
	if lacking := k.Replicas - p.lastingHosts(l); lacking > 0 {
		text := fmt.Sprintf("%s has too few nodes for %s", k.Title(), format.Count(k.Replicas, "replica"))
		for more := true; more && coming < lacking; coming++ {
			more = p.addNode(p.pools, need{reason: text, lack: text, gain: p.storeGain(shardSize{})})
		}
		return
	}

	isUnreported := func(node string) bool { _, reported := p.Memory[node]; return !reported }
	if coming > 0 || slices.ContainsFunc(l.hosts, isUnreported) {
		return
	}
	if n, found := p.memoryNeed(l); found {
		p.addNode(p.pools, n)
	}
}

// lastingHosts counts the hosts, without those of deleted pools, and with those that may only be restarting.
func (p *planner) lastingHosts(l layout) int {
	hosts := map[string]bool{}
	for _, node := range l.hosts {
		hosts[node] = true
	}
	for _, k := range l.keyspaces {
		for _, target := range l.targets[k.Name] {
			for _, n := range target {
				hosts[n.Name] = true
			}
		}
	}

	for _, pl := range p.pools {
		for _, n := range pl.up {
			if pl.Deleting {
				delete(hosts, n.Name)
			}
		}
	}
	return len(hosts)
}

// comingStores counts the nodes that are expected to have a store soon, with those that the plan adds.
func (p *planner) comingStores() (count int) {
	for _, pl := range p.pools {
		if pl.Deleting || !p.storesData(pl) {
			continue
		}

		count += len(pl.out.Add) + len(pl.out.Undrain)
		for _, m := range pl.onTheirWay {
			if _, attached := p.State.StoreOn(m.ID); !attached {
				count++
			}
		}
		for _, n := range pl.up {
			_, attached := p.State.StoreOn(n.Name)
			if !attached && p.Now.Sub(n.JoinedAt) < attachTime {
				count++
			}
		}
	}
	return count
}

// storesData reports whether a pool's nodes have stores, as far as is known.
func (p *planner) storesData(pl *pool) bool {
	if pl.sample == nil || p.Now.Sub(pl.sample.JoinedAt) < attachTime {
		return true
	}
	_, attached := p.State.StoreOn(pl.sample.Name)
	return attached
}

// storeGain is the gain of a need for a store that can hold a shard of some size.
func (p *planner) storeGain(size shardSize) func(*pool, *fsm.Node) (int, string) {
	return func(pl *pool, _ *fsm.Node) (int, string) {
		if !p.storesData(pl) {
			return 0, "does not store keyspaces"
		}
		if pl.sample == nil {
			return 1, ""
		}

		switch r := p.Memory[pl.sample.Name]; {
		case r.Limit > 0 && size.memory*100 > r.Limit*growPercent:
			return 0, "does not have the memory for a shard"
		case r.DiskLimit > 0 && size.disk*100 > r.DiskLimit*growPercent:
			return 0, "does not have the disk space for a shard"
		}
		return 1, ""
	}
}

// memoryNeed returns the need of replicas for which no store has the capacity, or that of stores which are nearly full.
func (p *planner) memoryNeed(l layout) (need, bool) {
	copies := 0
	for _, k := range l.keyspaces {
		var sizes []shardSize
		for shard, target := range l.targets[k.Name] {
			copies += k.Replicas
			for range k.Replicas - len(target) {
				sizes = append(sizes, p.sizeOfShard(k, shard))
			}
		}

		if len(sizes) > 0 {
			return need{
				reason: fmt.Sprintf("%s of %s %s no capacity", format.Count(len(sizes), "replica"), k.Title(), hasOrHave(len(sizes))),
				lack:   fmt.Sprintf("replicas of %s have no capacity", k.Title()),
				gain:   p.storeGain(slices.MinFunc(sizes, compareSizes)),
			}, true
		}
	}

	resource := l.fullResource(growPercent, p.Memory, nil)
	text := fmt.Sprintf("keyspaces use more than %d%% of the %s that nodes have for them", growPercent, resource)
	canSpread := copies > len(l.hosts)

	var least shardSize
	if resource == diskSpace {
		least.disk = p.smallestOnDisk(l)
	}
	return need{reason: text, lack: text, gain: p.storeGain(least)}, canSpread && resource != ""
}

// shardSize is what a replica takes of a node's limits, in bytes. Only durable keys keep to the disk's limit.
type shardSize struct{ memory, disk int64 }

func compareSizes(a, b shardSize) int { return cmp.Compare(a.memory+a.disk, b.memory+b.disk) }

func (p *planner) sizeOfShard(k *fsm.Keyspace, shard int) (size shardSize) {
	for _, report := range p.Memory {
		size.memory = max(size.memory, report.Shards[k.Name][shard])
		if k.IsDurable() {
			size.disk = max(size.disk, report.DiskShards[k.Name][shard])
		}
	}
	return size
}

// smallestOnDisk returns the size of the smallest shard of durable keys that is not empty, or 0.
func (p *planner) smallestOnDisk(l layout) (bytes int64) {
	for _, k := range l.keyspaces {
		for shard := range l.targets[k.Name] {
			if size := p.sizeOfShard(k, shard).disk; size > 0 && (bytes == 0 || size < bytes) {
				bytes = size
			}
		}
	}
	return bytes
}

// shardObstacle says what the shards would lose if some nodes were drained, or "".
func (p *planner) shardObstacle(nodes []candidate) string {
	before := p.layout()
	if len(nodes) == 0 || len(before.keyspaces) == 0 {
		return ""
	}

	s, err := p.withDrained(nodes)
	if err != nil {
		return err.Error()
	}

	after := planLayout(s, p.Input)
	for _, k := range after.keyspaces {
		for shard, target := range after.targets[k.Name] {
			old := before.targets[k.Name][shard]
			switch {
			case len(target) < len(old) && len(after.hosts) < k.Replicas:
				return fmt.Sprintf("%s needs it for %s", k.Title(), format.Count(k.Replicas, "replica"))
			case len(target) < len(old):
				return "no other node has capacity for its replicas of " + k.Title()
			case zoneCount(target) < zoneCount(old):
				return k.Title() + " needs it to spread replicas over zones"
			}
		}
	}

	isForced := nodes[len(nodes)-1].isForced
	if resource := after.fullResource(shrinkPercent, p.Memory, nodes); !isForced && resource != "" {
		return fmt.Sprintf("keyspaces would use more than %d%% of the %s that the other nodes have for them", shrinkPercent, resource)
	}
	return ""
}

// zoneCount counts the zones of nodes. One without a zone is a zone of its own, as it is for the replica planner.
func zoneCount(nodes []*fsm.Node) (count int) {
	for k, n := range nodes {
		isFirst := !slices.ContainsFunc(nodes[:k], func(o *fsm.Node) bool { return o.Zone == n.Zone })
		if n.Zone == "" || isFirst {
			count++
		}
	}
	return count
}
