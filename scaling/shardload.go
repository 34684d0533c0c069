package scaling

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

const (
	// shardLoadIntervals is over how many evaluations the requests of each shard are counted.
	shardLoadIntervals = 2
	// minShardRequests is how many requests it takes to tell a busy shard from chance.
	minShardRequests = 20
	// A shard stands out if it has this share of the requests, and this many times an even share.
	outstandingShare, outstandingFactor = 0.2, 1.5
)

// shardLoads are the requests of each shard, by keyspace.
type shardLoads map[string]shardload.Load

// collectShardLoads asks the proxies about the keyspaces by which some groups route, for a bounded time.
func (r *run) collectShardLoads(ctx context.Context, s *fsm.State, groups []string, over, timeout time.Duration) shardLoads {
	if r.cfg.ShardLoads == nil {
		return nil
	}

	var keyspaces []string
	for _, name := range groups {
		if k, ok := shardload.RoutedKeyspace(s, name); ok && k.Shards > 1 {
			keyspaces = append(keyspaces, k.Name)
		}
	}
	if len(keyspaces) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return r.cfg.ShardLoads.ShardLoads(ctx, s, min(over, shardload.Window), keyspaces)
}

// routedShards describes the keyspace by which a group routes, if it does. Incomplete counts name no busiest shard,
// so that they hold no growth back. arriving is the group's present requests per second.
func (loads shardLoads) routedShards(s *fsm.State, group string, arriving float64) fsm.RoutedShards {
	k, ok := shardload.RoutedKeyspace(s, group)
	if !ok {
		return fsm.RoutedShards{}
	}

	out := fsm.RoutedShards{Keyspace: k.Name, Count: k.Shards, FrozenOwners: frozenOwners(s, k)}
	load := loads[k.Name]
	isComplete := load.Generation == k.Generation && len(load.Silent) == 0
	counted := load.Total()
	if !isComplete || counted*load.Span.Seconds() < minShardRequests {
		return out
	}

	// The counts lag behind a key that has just become hot. Its requests must not pass for those of the other shards
	// meanwhile, because the instances added for them would stay.
	shard, share := load.Hottest()
	standsOut := share >= max(outstandingShare, outstandingFactor/float64(k.Shards))
	if standsOut && arriving > counted {
		share = 1 - (1-share)*counted/arriving
	}

	out.Busiest, out.Share = shard, policy.Round(share)
	return out
}

// frozenOwners returns [fsm.RoutedShards.FrozenOwners].
func frozenOwners(s *fsm.State, k *fsm.Keyspace) int {
	if !k.Frozen {
		return 0
	}

	owners := map[string]bool{}
	for _, shard := range s.ShardsOf(k.Name) {
		if shard.Owner != "" {
			owners[shard.Owner] = true
		}
	}
	return max(len(owners), 1)
}

// observeShards adds the keyspace by which the group routes. The busiest shard counts only while it has an owner
// to compare the other instances with.
func (c *census) observeShards(s *fsm.State, o *fsm.Observation) {
	if c.group.Service == nil || c.group.Service.RouteByShard == nil {
		return
	}

	_, arriving := c.distribute(metricRequests)
	o.Shards = c.shardLoads.routedShards(s, c.group.Name, arriving)
	if o.Shards.Share == 0 {
		return
	}

	if shards := s.ShardsOf(o.Shards.Keyspace); o.Shards.Busiest < len(shards) {
		c.hotOwner = shards[o.Shards.Busiest].Owner
	}
	if c.hotOwner == "" {
		o.Shards.Busiest, o.Shards.Share = 0, 0
	}
}

// groupsWithPolicies returns the names of the groups that the autoscaler evaluates.
func groupsWithPolicies(s *fsm.State) (groups []string) {
	for _, p := range s.Policies.All() {
		groups = append(groups, p.Group)
	}
	return slices.Compact(groups)
}
