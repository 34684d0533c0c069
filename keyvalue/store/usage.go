package store

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// usageTimeout is how long a node may take to report its memory.
const usageTimeout = time.Second

// Usage is what a keyspace takes in memory and on the disks.
type Usage struct {
	// Keys counts those that have expired within the last second, too. Expiring is how many have a time to live.
	Keys, Expiring int64
	// Bytes is what one copy of all values takes, with their keys and an overhead for each.
	Bytes int64
	// DiskOnly is the part of Bytes that takes no memory: large values of durable keys.
	DiskOnly int64
	// Overdue is what one copy of the overdue receipts of durable keys takes beside Bytes. It counts against no limit.
	Overdue int64
	// Evictable is the part of Bytes that the keyspace's eviction may delete.
	Evictable int64
	// Quota is the keyspace's own limit for Bytes; 0 for none.
	Quota int64
	// Limit is about how large Bytes can get: the quota, or less if a node is full before; 0 for no limit.
	Limit int64
	// Eviction is the keyspace's policy, by its name in Redis.
	Eviction string
	// Refused counts writes and Evicted keys, since the stores were opened.
	Refused, Evicted int64
	// Nodes are those that have responded, in the order of their names. The shards that Silent ones lead are not counted.
	Nodes  []NodeUsage
	Silent []string
	// Held has the memory that its replicas take on each of those nodes, with tombstones.
	Held map[string]int64
	// HeldOnDisk has their part of [NodeUsage.DiskBytes].
	HeldOnDisk map[string]int64
}

// NodeUsage is what the replicas of all keyspaces take on a node.
type NodeUsage struct {
	Node string
	// Bytes counts against Limit, which is 0 for none. Tombstones and Evictable are parts of Bytes.
	Bytes, Tombstones, Evictable, Limit int64
	// Overdue is the memory that overdue receipts of durable keys take beside Bytes.
	Overdue int64
	// DiskBytes is about what the keys and values take in the log, without their old versions. Large values of durable keys
	// are refused from DiskLimit, which is 0 for none.
	DiskBytes, DiskLimit int64
}

func (r report) nodeUsage(node string) NodeUsage {
	return NodeUsage{
		Node: node, Bytes: r.Bytes, Tombstones: r.Tombstones, Evictable: r.Evictable, Limit: r.Limit, Overdue: r.Overdue,
		DiskBytes: r.Disk.Bytes, DiskLimit: r.Disk.Limit,
	}
}

// Usage asks all nodes what a keyspace takes.
func (s *Store) Usage(ctx context.Context, keyspace string) (Usage, error) {
	st := s.cfg.Cluster.State()
	k, err := s.keyspace(ctx, st, keyspace)
	if err != nil {
		return Usage{}, err
	}

	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()

	reports, silent := s.collectReports(ctx, st, recounted)
	u := usageOf(k, reports)
	u.Silent = silent
	return u, nil
}

// collectReports asks the stores of all nodes that are not down.
func (s *Store) collectReports(ctx context.Context, st *fsm.State, d detail) (reports map[string]report, silent []string) {
	reports = map[string]report{}

	var mu sync.Mutex
	var wg sync.WaitGroup
	for name, n := range st.Nodes.All() {
		if _, has := st.StoreOn(name); !has || n.State == fsm.NodeStateDown {
			continue
		}

		wg.Go(func() {
			r, err := askUsage(ctx, s.cfg.Cluster, name, d)

			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silent = append(silent, name)
			} else {
				reports[name] = r
			}
		})
	}
	wg.Wait()

	slices.Sort(silent)
	return reports, silent
}

func usageOf(k *fsm.Keyspace, reports map[string]report) Usage {
	u := Usage{Quota: k.Quota(), Limit: k.Quota(), Eviction: fsm.NoEviction, Held: map[string]int64{}, HeldOnDisk: map[string]int64{}}
	if k.Eviction != "" {
		u.Eviction = k.Eviction
	}

	for _, node := range slices.Sorted(maps.Keys(reports)) {
		part := reports[node].Keyspaces[k.ID]
		u.Keys += part.Keys
		u.Expiring += part.Expiring
		u.Bytes += part.Bytes
		u.DiskOnly += part.DiskOnly
		u.Overdue += part.Overdue
		u.Evictable += part.Evictable
		u.Refused += part.Refused
		u.Evicted += part.Evicted
		u.Held[node] = reports[node].Held[k.ID]
		u.HeldOnDisk[node] = reports[node].Disk.Held[k.ID]
		u.Nodes = append(u.Nodes, reports[node].nodeUsage(node))
	}

	for _, n := range u.Nodes {
		share := shareOfNode(k, len(u.Nodes))
		if u.DiskOnly == 0 {
			u.lowerLimit(n.Bytes, n.Limit, share)
			continue
		}

		inMemory := float64(max(1, u.Bytes-u.DiskOnly)) / float64(u.Bytes) // new values are taken to be like the present ones
		u.lowerLimit(n.Bytes, n.Limit, share*inMemory)
		u.lowerLimit(n.DiskBytes, n.DiskLimit, share)
	}
	return u
}

// lowerLimit lowers Limit to what one of a node's limits allows, of which each byte of the keyspace takes a share.
func (u *Usage) lowerLimit(used, limit int64, share float64) {
	if limit == 0 {
		return
	}

	free := float64(max(0, limit-used))
	fits := max(1, u.Bytes+int64(free/share))
	if u.Limit == 0 || fits < u.Limit {
		u.Limit = fits
	}
}

// shareOfNode is the fraction of a keyspace that each of some nodes holds.
func shareOfNode(k *fsm.Keyspace, nodes int) float64 {
	replicas := k.Replicas
	if replicas == 0 {
		replicas = 3
	}

	shards := k.Shards
	if shards == 0 {
		shards = fsm.HashSlots
	}

	perNode := (shards*min(replicas, nodes) + nodes - 1) / nodes
	return float64(perNode) / float64(shards)
}

// RecentUsage returns the usage of all keyspaces that the nodes store, by name, from the reports that this store has. They
// are about a second old, and older in a large cluster (ADR 57). It asks nobody, and returns nil while the store is closed.
func (s *Store) RecentUsage() map[string]Usage {
	e := s.engine.Load()
	if e == nil {
		return nil
	}

	st := e.seen.Load()
	reports := map[string]report{e.node: e.memory.report()}
	for store, p := range e.memory.peers.Load().byStore {
		reports[st.NodeWith(store)] = p.report
	}
	return usageByName(st, reports)
}

// LocalUsage returns this node's usage, and that of the shards that it leads by the names of their keyspaces.
func (s *Store) LocalUsage() (NodeUsage, map[string]Usage) {
	e := s.engine.Load()
	if e == nil {
		return NodeUsage{Node: s.cfg.Node, Limit: s.cfg.MemoryLimit}, nil
	}

	own := e.memory.report()
	return own.nodeUsage(e.node), usageByName(e.seen.Load(), map[string]report{e.node: own})
}

func usageByName(st *fsm.State, reports map[string]report) map[string]Usage {
	byName := map[string]Usage{}
	for name, k := range st.Keyspaces.All() {
		if k.IsStored() && !k.IsReshardTarget() {
			byName[name] = usageOf(k, reports)
		}
	}
	return byName
}

// NodeMemory implements [sharding.MemoryReporter]. A node that is behind a split counts as silent.
func (s *Store) NodeMemory(ctx context.Context, st *fsm.State) map[string]sharding.NodeMemory {
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	reports, _ := s.collectReports(ctx, st, byShard)

	nodes := map[string]sharding.NodeMemory{}
	for node, r := range reports {
		shards, isCurrent := shardsByName(st, r.Shards)
		diskShards, isDiskCurrent := shardsByName(st, r.DiskShards)
		if isCurrent && isDiskCurrent {
			nodes[node] = sharding.NodeMemory{
				Bytes: r.Bytes - r.Tombstones, Limit: r.Limit, Evictable: r.Evictable, Shards: shards,
				DiskBytes: r.Disk.Bytes, DiskLimit: r.Disk.Limit, DiskShards: diskShards,
			}
		}
	}
	return nodes
}

func shardsByName(st *fsm.State, sizes map[uint64]map[uint64]int64) (shards map[string]map[int]int64, isCurrent bool) {
	shards = map[string]map[int]int64{}
	for name, k := range st.Keyspaces.All() {
		shards[name] = map[int]int64{}
		keyspace := replica.IDOf(k, 0).Keyspace
		for place, bytes := range sizes[keyspace] {
			id := replica.IDAt(keyspace, place)
			if id.Generation == k.Generation && id.Division < k.Division() { // it has not seen a split yet
				return nil, false
			}
			if n, found := id.NumberIn(k); found {
				shards[name][n] = bytes
			}
		}
	}
	return shards, true
}

// Need is data that is to be loaded into an empty keyspace.
type Need struct {
	// Keyspace need not exist yet.
	Keyspace *fsm.Keyspace
	// Bytes is the length of all keys and values.
	Keys, Bytes int64
}

// residentLength is about what a table has of an entry whose value stays in the log: a short name, and a spot.
const residentLength = 32 + logged.SpotBytes

// sizes estimates one copy of the data as quotas count it, and the part of that which takes memory. It cannot tell small values
// of durable keys from a mix with large ones, and assumes the mix: the stores refuse what turns out not to fit.
func (n Need) sizes() (whole, resident int64) {
	meanLength := n.Bytes / max(1, n.Keys) // entries of mixed lengths count as less
	whole = n.Bytes + n.Keys*entryOverhead(n.Keyspace, meanLength)
	if !n.Keyspace.IsDurable() {
		return whole, whole
	}
	return whole, min(whole, n.Keys*(residentLength+entryOverhead(n.Keyspace, residentLength)))
}

// CheckFits returns an error for which [IsOutOfMemory] is true if data does not fit into the quotas of its keyspaces,
// or into the nodes' memory and disks beside all that they hold now. It assumes that keys are spread evenly, and reserves nothing.
func (s *Store) CheckFits(ctx context.Context, needs ...Need) error {
	st := s.cfg.Cluster.State()
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	reports, _ := s.collectReports(ctx, st, recounted)

	var perNode, diskPerNode int64
	hasDiskOnly := false
	for _, need := range needs {
		k := need.Keyspace
		bytes, resident := need.sizes()
		if k.QuotaMiB > 0 && bytes > k.Quota()+maxWriteBytes { // the last write may have passed the quota
			return fsm.Errorf(fsm.OutOfMemory, "keyspace", k.Name, "needs %d MiB, but its quota is %d MiB", mebibytes(bytes), k.QuotaMiB)
		}

		share := shareOfNode(k, max(1, len(reports)))
		perNode += int64(float64(resident) * share)
		if !k.InMemory {
			onDisk := diskBytes(int(need.Keys), int(need.Bytes+need.Keys*replica.EntryOverhead))
			diskPerNode += int64(float64(onDisk) * share)
		}
		hasDiskOnly = hasDiskOnly || resident < bytes
	}

	for _, node := range slices.Sorted(maps.Keys(reports)) {
		r := reports[node]
		free := max(0, r.Limit-r.Bytes+r.Tombstones)
		if r.Limit > 0 && perNode > free {
			return fsm.Errorf(fsm.OutOfMemory, "node", node, "would have to hold %d MiB more, but only %d of its %d MiB for keys and values are free", mebibytes(perNode), free>>20, r.Limit>>20).
				WithHint("delete keys, add nodes, or raise the node's --store-memory")
		}
	}

	if !hasDiskOnly {
		return nil
	}
	return refusalOfDisk(reports, diskPerNode)
}

// mebibytes rounds up.
func mebibytes(bytes int64) int64 { return (bytes + 1<<20 - 1) >> 20 }
