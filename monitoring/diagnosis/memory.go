package diagnosis

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

// quotaLowPercent is the share of a quota from which status warns.
const quotaLowPercent = 80

const memoryRemedy = "delete keys, add nodes, or restart node NODE with more memory or a higher --store-memory; `paceline keyspace list` shows what each keyspace takes"

// KeyMemory is a node's memory for keys and values.
type KeyMemory struct {
	// Limit is 0 for none.
	Limit int64
	// ByKeyspace has what the replicas of each keyspace take, without the keys that may be evicted.
	ByKeyspace map[string]int64
}

// largestKeyspace returns the keyspace with the most bytes on a node; nil if the node has not reported them.
func (d *diagnosis) largestKeyspace(byKeyspace map[string]int64) (largest *keyspace) {
	most := int64(0)
	for _, k := range d.keyspaces {
		if bytes := byKeyspace[k.Name]; bytes > most {
			largest, most = k, bytes
		}
	}
	return largest
}

// restoreWouldNotFit reports the first node that could not hold its keys twice. A restore keeps the live keyspaces until
// it has loaded their replacements, which do not count here.
func restoreWouldNotFit(d *diagnosis) {
	for _, n := range d.nodes {
		const otherwise = "; otherwise, plan to restore into a new cluster, or one keyspace at a time with --only"
		const message = "a restore into this cluster would not fit: keys take over half of the %d MiB that node %s has for them%s, and a restore loads a backup beside them"

		memory, disk := d.KeyMemory[n.name], d.KeyDisks[n.name]
		switch {
		case n.isDown():
		case memory.Limit > 0 && 2*d.liveBytes(memory.ByKeyspace) > memory.Limit:
			d.report(n.name, time.Time{}, "raise --store-memory or add nodes"+otherwise, message, memory.Limit>>20, n.name, "")
			return
		case disk.percent() > 0 && 2*d.liveBytes(disk.ByKeyspace) > disk.Limit:
			d.report(n.name, time.Time{}, "enlarge the disk or add nodes"+otherwise, message, disk.Limit>>20, n.name, " on its disk")
			return
		}
	}
}

// liveBytes sums the bytes of the keyspaces that are not staged.
func (d *diagnosis) liveBytes(byKeyspace map[string]int64) (live int64) {
	for _, k := range d.keyspaces {
		if k.Staged == nil {
			live += byKeyspace[k.Name]
		}
	}
	return live
}

func (k *keyspace) quotaHint() string {
	return fmt.Sprintf("delete keys, or raise the quota: paceline keyspace update %s --quota %d", k.Name, 2*k.QuotaMiB) + durablekeys.MemoryHint(k.Keyspace)
}

// quotaPercent returns how much of its quota a keyspace uses; 0 if it has none.
func (d *diagnosis) quotaPercent(k *keyspace) int64 {
	if k.QuotaMiB == 0 {
		return 0
	}
	return d.KeyspaceBytes[k.Name] * 100 / k.Quota()
}

func quotaReached(d *diagnosis) {
	for _, k := range d.keyspaces {
		if d.quotaPercent(k) >= 100 {
			d.report(k.Name, time.Time{}, k.quotaHint(), "keyspace %s has reached its quota of %d MiB, so writes that add data are refused", k.Name, k.QuotaMiB)
		}
	}
}

func quotaLow(d *diagnosis) {
	for _, k := range d.keyspaces {
		percent := d.quotaPercent(k)
		if percent >= quotaLowPercent && percent < 100 {
			d.report(k.Name, time.Time{}, k.quotaHint(), "keyspace %s uses over %d %% of its quota of %d MiB", k.Name, quotaLowPercent, k.QuotaMiB)
		}
	}
}

func replicasUnplaced(d *diagnosis) {
	for _, k := range d.keyspaces {
		if k.unplaced == 0 {
			continue
		}

		since, hasLasted := d.lasted(unplaced, k.Name, usualCopy)
		if !hasLasted {
			continue
		}

		lacking, remedy := "memory", "raise --store-memory"
		if k.IsDurable() {
			lacking, remedy = "memory and the disk space", "give the nodes more memory or disk space"
		}
		d.report(k.Name, since, "delete keys, add a node, or "+remedy+"; "+k.statusHint(),
			"keyspace %s has %d of %d shards with fewer than %d replicas, because no other node has the %s for them", k.Name, k.unplaced, k.Shards, k.Replicas, lacking)
	}
}
