package remote

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// ShardCounter is a proxy that reports its requests for each shard, by keyspace.
type ShardCounter interface {
	ShardRequests(over time.Duration, keyspaces []string) map[string]shardload.Report
}

type shardRequestsRequest struct {
	Over      time.Duration `json:"over"`
	Keyspaces []string      `json:"keyspaces"`
}

type shardRequestsResponse struct {
	// NoProxy is set by a node that receives no requests.
	NoProxy bool                        `json:"noProxy,omitempty"`
	Reports map[string]shardload.Report `json:"reports,omitempty"`
}

// ShardLoads collects the requests for each shard from all proxies.
type ShardLoads struct{ cluster Cluster }

// NewShardLoads returns the client.
func NewShardLoads(c Cluster) *ShardLoads { return &ShardLoads{cluster: c} }

// Serve responds for this node's proxy, which is nil if it has none.
func (l *ShardLoads) Serve(proxy ShardCounter) {
	callShardRequests.Serve(l.cluster, func(_ context.Context, req shardRequestsRequest) (shardRequestsResponse, error) {
		if proxy == nil {
			return shardRequestsResponse{NoProxy: true}, nil
		}
		return shardRequestsResponse{Reports: proxy.ShardRequests(req.Over, req.Keyspaces)}, nil
	})
}

// ShardLoads implements [shardload.Source]. A node is silent if it does not respond, or has
// another layout of the keyspace. A node that is down is not: its clients have gone to the others.
func (l *ShardLoads) ShardLoads(ctx context.Context, s *fsm.State, over time.Duration, keyspaces []string) map[string]shardload.Load {
	counted := slices.DeleteFunc(slices.Clone(keyspaces), func(name string) bool {
		k, exists := s.Keyspaces.Get(name)
		return !exists || !shardload.IsCounted(s, k)
	})
	if len(counted) == 0 {
		return nil
	}

	responses := callShardRequests.Gather(ctx, l.cluster, shardRequestsRequest{Over: over, Keyspaces: counted})
	loads := map[string]shardload.Load{}
	for _, name := range counted {
		reports := map[string]shardload.Report{}
		for node, row := range s.Nodes.All() {
			if row.State != fsm.NodeStateDown && !responses[node].NoProxy {
				reports[node] = responses[node].Reports[name]
			}
		}

		k, _ := s.Keyspaces.Get(name)
		loads[name] = shardload.Sum(k, reports)
	}
	return loads
}
