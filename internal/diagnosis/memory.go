package diagnosis

import (
	"fmt"
	"time"
)

// quotaLowPercent is the share of a quota from which status warns.
const quotaLowPercent = 80

const memoryRemedy = "delete keys, add nodes, or restart node NODE with more memory or a higher --store-memory; `paceline keyspace status NAME` shows what a keyspace takes"

func (k *keyspace) quotaHint() string {
	return fmt.Sprintf("delete keys, or raise the quota: paceline keyspace update %s --quota %d", k.Name, 2*k.QuotaMiB)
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
		if hasLasted {
			d.report(k.Name, since, "delete keys, add a node, or raise --store-memory; "+k.statusHint(),
				"keyspace %s has %d of %d shards with fewer than %d replicas, because no other node has the memory for them", k.Name, k.unplaced, k.Shards, k.Replicas)
		}
	}
}
