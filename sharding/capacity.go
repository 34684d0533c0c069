package sharding

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// A plan fills a node's memory to rebalancePercent of its limit to even out counts, to repairPercent to restore
	// a replica, and wholly only for a shard that would otherwise accept no writes.
	rebalancePercent = 80
	repairPercent    = 90
	// askAgainAfter is when to plan again if a node has not reported its memory.
	askAgainAfter = 2 * time.Second
)

// NodeMemory is what a node reports about the memory and the disk of its store.
type NodeMemory struct {
	// Bytes counts against Limit, which is 0 for none.
	Bytes, Limit int64
	// Evictable is the part of Bytes that eviction may free.
	Evictable int64
	// Shards has the bytes of each replica that is not empty, by keyspace and shard.
	Shards map[string]map[int]int64

	// These are the same for the live data on the node's disk.
	DiskBytes, DiskLimit int64
	DiskShards           map[string]map[int]int64
}

// MemoryReporter knows the memory of the nodes' stores.
type MemoryReporter interface {
	// NodeMemory returns the reports of the nodes that respond within a short time.
	NodeMemory(ctx context.Context, s *fsm.State) map[string]NodeMemory
}

// Capacity is the memory and the disk space that plans may still fill. The plans that are made with it use it up.
type Capacity struct {
	state   *fsm.State
	reports map[string]NodeMemory
	// planned is what each node will hold once all planned copies have arrived.
	planned map[string]int64
	// sizes has what [Capacity.sizeOf] has found.
	sizes map[shardName]shardSize
	// lacksReport is set once a replica was not placed because a node has not reported.
	lacksReport bool
	// disk is the same for the disks: its reports have their figures in the place of the memory's.
	disk *Capacity
}

// NewCapacity returns the capacity that is left beside the copies which a state has planned.
func NewCapacity(s *fsm.State, reports map[string]NodeMemory) *Capacity {
	disks := map[string]NodeMemory{}
	for node, r := range reports {
		disks[node] = NodeMemory{Bytes: r.DiskBytes, Limit: r.DiskLimit, Shards: r.DiskShards}
	}

	c := capacityOf(s, reports)
	c.disk = capacityOf(s, disks)
	return c
}

func capacityOf(s *fsm.State, reports map[string]NodeMemory) *Capacity {
	c := &Capacity{state: s, reports: reports, planned: map[string]int64{}, sizes: map[shardName]shardSize{}}
	for node, r := range reports {
		c.planned[node] = r.Bytes
	}

	for name, k := range s.Keyspaces.All() {
		if k.HasOwners() {
			continue
		}
		for shard, row := range s.ReplicasOf(name) {
			for _, node := range row.Target {
				bytes, _ := c.need(name, shard, node)
				c.planned[node] += bytes
			}
		}
	}
	return c
}

// need returns what a node lacks of a shard. That is unknown if only nodes have the shard that are up and have not reported.
func (c *Capacity) need(keyspace string, shard int, node string) (bytes int64, known bool) {
	size := c.sizeOf(shardName{keyspace, shard})
	return max(0, size.bytes-c.reports[node].Shards[keyspace][shard]), size.known
}

type shardName struct {
	keyspace string
	shard    int
}

type shardSize struct {
	bytes int64
	known bool
}

// sizeOf returns the size of a shard's largest replica that is in sync.
func (c *Capacity) sizeOf(name shardName) shardSize {
	if size, has := c.sizes[name]; has {
		return size
	}

	row, _ := c.state.ReplicasAt(name.keyspace, name.shard)
	bytes := int64(0)
	hasReport, hasSilent := false, false
	for _, store := range row.InSync {
		holder := c.state.NodeWith(store)
		report, reported := c.reports[holder]
		n, exists := c.state.Nodes.Get(holder)

		bytes = max(bytes, report.Shards[name.keyspace][name.shard])
		hasReport = hasReport || reported
		hasSilent = hasSilent || (!reported && exists && n.State != fsm.NodeStateDown)
	}

	c.sizes[name] = shardSize{bytes, hasReport || !hasSilent}
	return c.sizes[name]
}

// fits reports whether a host stays within a percentage of its limits with a shard. The limit of its disk applies to durable keys only.
func (p *placement) fits(h *host, shard int, percent int64) bool {
	c := p.capacity
	if c == nil {
		return true
	}
	return p.fitsInto(c, h, shard, percent) && (!p.keyspace.IsDurable() || p.fitsInto(c.disk, h, shard, percent))
}

// fitsInto is [placement.fits] for one limit. An empty shard fits anywhere.
func (p *placement) fitsInto(c *Capacity, h *host, shard int, percent int64) bool {
	bytes, known := c.need(p.keyspace.Name, shard, h.name)
	if known && bytes == 0 {
		return true
	}

	report, reported := c.reports[h.name]
	if !known || !reported {
		p.capacity.lacksReport = true
		return false
	}
	if report.Limit == 0 {
		return true
	}

	// A cache keeps its nodes at repairPercent. It gives way to lost replicas in steps: each plan fills what eviction has freed.
	planned := c.planned[h.name] + bytes
	if percent >= repairPercent && planned <= report.Limit {
		planned -= report.Evictable
	}
	return planned*100 <= report.Limit*percent
}

// hasCopy reports whether a host has reported data of a shard, however old.
func (p *placement) hasCopy(h *host, shard int) bool {
	return p.capacity != nil && p.capacity.reports[h.name].Shards[p.keyspace.Name][shard] > 0
}

// fillPercent returns how full a host may get for a shard that has some replicas.
func (p *placement) fillPercent(replicas int) int64 {
	switch {
	case replicas < p.keyspace.MinInSync:
		return 100
	case replicas < p.wanted:
		return repairPercent
	}
	return rebalancePercent
}

// reserve counts a shard against the capacity of a host that is to get it.
func (p *placement) reserve(h *host, shard int) {
	if p.capacity == nil {
		return
	}

	for _, c := range []*Capacity{p.capacity, p.capacity.disk} {
		bytes, _ := c.need(p.keyspace.Name, shard, h.name)
		c.planned[h.name] += bytes
	}
}

// keepUnreplaced fills up a shard's new target with the leaving nodes for whose replicas no other node has capacity.
// The shard's leader would drop those replicas otherwise.
func (p *placement) keepUnreplaced(target []string, row fsm.Replicas) []string {
	if p.capacity == nil {
		return target
	}

	s := p.capacity.state
	for _, name := range row.Target {
		n, exists := s.Nodes.Get(name)
		store, hasStore := s.StoreOn(name)
		isUsable := exists && hasStore && n.State != fsm.NodeStateDown && slices.Contains(row.InSync, store.Number)
		if isUsable && len(target) < p.wanted && !slices.Contains(target, name) {
			target = append(target, name)
		}
	}

	if len(target) == 0 {
		return row.Target
	}
	return target
}

// copiesData reports whether plans give a node a shard that may have data.
func copiesData(s *fsm.State, k *fsm.Keyspace, plans []fsm.ReplicaPlan) bool {
	return slices.ContainsFunc(plans, func(plan fsm.ReplicaPlan) bool {
		row, _ := s.ReplicasAt(k.Name, plan.Shard)
		isNew := func(node string) bool { return !slices.Contains(row.Target, node) }
		return len(row.InSync) > 0 && slices.ContainsFunc(plan.Target, isNew)
	})
}

// LimitByMemory has the coordinator put replicas only on nodes that have the memory and the disk space for them. Call it before [Coordinator.Run].
func (c *Coordinator) LimitByMemory(r MemoryReporter) { c.memory = r }

// planReplicas plans a keyspace, and asks for the capacity only if data would be copied.
func (c *Coordinator) planReplicas(s *fsm.State, k *fsm.Keyspace, capacity func() *Capacity) ([]fsm.ReplicaPlan, time.Time) {
	now := c.cluster.Now()
	plans, wake := PlanReplicas(s, k, now)
	if c.memory == nil || !copiesData(s, k, plans) {
		return plans, wake
	}

	plans, wake = PlanReplicasWithin(s, k, now, capacity())
	again := c.cluster.Now().Add(askAgainAfter)
	if capacity().lacksReport && (wake.IsZero() || again.Before(wake)) {
		wake = again
	}
	return plans, wake
}
