package proxy

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// ShardRequests returns, by keyspace, the requests for each shard that this proxy has received in the last so much time.
// It leaves out the keyspaces by which it does not route.
func (p *Proxy) ShardRequests(over time.Duration, keyspaces []string) map[string]shardload.Report {
	counters := map[string]*shardload.Counter{}
	for _, t := range p.plans.targets() {
		if t.shards != nil && t.shards.requests != nil {
			counters[t.shards.name] = t.shards.requests
		}
	}

	reports := map[string]shardload.Report{}
	for _, name := range keyspaces {
		if c := counters[name]; c != nil {
			reports[name] = c.Report(over, p.clock.Now())
		}
	}
	return reports
}

// shardCounterOf returns a service's counter for a keyspace. It starts anew when the shards get other numbers. p.mu is held.
func (p *planner) shardCounterOf(svc *service, k *fsm.Keyspace) *shardload.Counter {
	if !svc.shardRequests.IsFor(k) {
		svc.shardRequests = shardload.NewCounter(k, p.clock.Now())
	}
	return svc.shardRequests
}

// countShardRequest counts a request for its shard once, however often it waits or is sent again.
func (k *picker) countShardRequest() {
	if !k.shard.isCounted {
		k.shard.isCounted = true
		k.t.shards.requests.Add(k.shard.tenure.shard, k.now())
	}
}
