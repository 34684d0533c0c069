package cli_test

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// someShardLoads reports requests for two shards of any keyspace, without those of one node.
type someShardLoads struct{}

func (someShardLoads) ShardLoads(_ context.Context, _ *fsm.State, _ time.Duration, keyspaces []string) map[string]shardload.Load {
	return map[string]shardload.Load{keyspaces[0]: {Rates: map[int]float64{0: 2.5, 2: 7.5}, Silent: []string{"n2"}}}
}
