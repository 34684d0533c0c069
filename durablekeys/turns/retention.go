package turns

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
)

// Retention is how the receipts of a group's Idempotency-Keys age, by one state of the cluster (ADR 144).
type Retention struct {
	// Keep is for how long a receipt is current, and Stay for how much longer it may be overdue.
	Keep, Stay time.Duration

	// served says, for equal runs of hash slots, whether their keys can get a turn. It is empty if the group has no durable keys.
	served []bool
}

// RetentionOf returns the retention of a group, which need not exist.
func RetentionOf(st *fsm.State, group string) Retention {
	service, err := serviceOf(st, group)
	if err != nil {
		return Retention{}
	}

	r := Retention{Keep: repeatWindow(service, ownerWait(st, group)) + entries.ClockMargin, served: servedShards(st, group)}
	if service.RouteByShard.IdempotencyTTL == 0 {
		r.Stay = durablekeys.OverdueReceiptStay
	}
	return r
}

// IsServed reports whether all keys in one of a number of stored shards can get a turn. Their receipts age only then.
func (r Retention) IsServed(shard, shards int) bool {
	if len(r.served) == 0 {
		return false
	}

	first, last := fsm.SlotsOfShard(shard, shards)
	overlapping := r.served[fsm.ShardOfSlot(first, len(r.served)) : fsm.ShardOfSlot(last, len(r.served))+1]
	return !slices.Contains(overlapping, false)
}

// repeatWindow returns the [entries.Receipt.Keep] of an Idempotency-Key: the TTL, and the time that a repeat may take to begin.
func repeatWindow(service *fsm.Service, wait time.Duration) time.Duration {
	ttl := service.RouteByShard.IdempotencyTTL.Or(durablekeys.DefaultIdempotencyTTL).Std()
	return ttl + wait + service.Timeouts.WithDefaults().Request.Std()
}

// servedShards returns [Retention.served] for a group that exists.
func servedShards(st *fsm.State, group string) (served []bool) {
	shardMap, _, isDurable := st.DurableKeyspaces(group)
	if !isDurable {
		return nil
	}
	if g, _ := st.Groups.Get(group); g.Asleep() && !st.HasZeroCeiling(g) { // a repeat wakes it
		return []bool{true}
	}

	for _, shard := range st.ShardsOf(shardMap.Name) {
		owner, exists := st.Instances.Get(shard.Owner)
		served = append(served, exists && owner.CanServe())
	}
	if shardMap.Strategy != fsm.ByHash && len(served) > 0 { // any owner may have keys in any stored shard
		return []bool{!slices.Contains(served, false)}
	}
	return served
}
