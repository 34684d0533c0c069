package nodereport

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// Store adds the findings of a node's store.
func Store(r *diagnosis.Report, s *store.Store) {
	r.KeysFailingFor = fsm.Duration(s.FailingFor())
	r.SlowReplicas = s.SlowReplicas()
	r.StoreAdvice = s.RepairAdvice()

	// A condition would be replicated, and the names of keys could not be erased there.
	for _, f := range s.Faults() {
		if f.Kind == store.FaultBadValue || f.Kind == store.FaultLostValue {
			r.BadValues.Add(f.Keyspace, f.Keys)
		}
	}
}

// Keyspaces adds what the keyspaces take on all nodes, from [store.Store.RecentUsage].
func Keyspaces(e *diagnosis.Evidence, usage map[string]store.Usage) {
	e.KeyspaceBytes, e.KeyMemory = keyMemory(usage)
	e.KeyDisks = keyDisks(usage)
}

// keyMemory returns what each keyspace takes, in one copy and on each node. It leaves out the keys that may be evicted.
func keyMemory(usage map[string]store.Usage) (byKeyspace map[string]int64, byNode map[string]diagnosis.KeyMemory) {
	byKeyspace, byNode = map[string]int64{}, map[string]diagnosis.KeyMemory{}
	for name, u := range usage {
		byKeyspace[name] = u.Bytes - u.Evictable
		keptShare := float64(byKeyspace[name]) / float64(max(1, u.Bytes))

		for _, node := range u.Nodes {
			if _, has := byNode[node.Node]; !has {
				byNode[node.Node] = diagnosis.KeyMemory{Limit: node.Limit, ByKeyspace: map[string]int64{}}
			}
			byNode[node.Node].ByKeyspace[name] = int64(float64(u.Held[node.Node]) * keptShare)
		}
	}
	return byKeyspace, byNode
}

// keyDisks returns what the keyspaces take on each node's disk.
func keyDisks(usage map[string]store.Usage) map[string]diagnosis.KeyDisk {
	disks := map[string]diagnosis.KeyDisk{}
	for name, u := range usage {
		for _, node := range u.Nodes {
			disk, has := disks[node.Node]
			if !has {
				disk = diagnosis.KeyDisk{Bytes: node.DiskBytes, Limit: node.DiskLimit, ByKeyspace: map[string]int64{}}
			}

			disk.ByKeyspace[name] = u.HeldOnDisk[node.Node]
			disk.HasLargeValues = disk.HasLargeValues || (u.DiskOnly > 0 && u.HeldOnDisk[node.Node] > 0)
			disks[node.Node] = disk
		}
	}
	return disks
}
