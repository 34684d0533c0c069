package remote

import (
	"context"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// BusyKeys collects the busiest durable keys from all nodes.
type BusyKeys struct{ cluster Cluster }

// NewBusyKeys returns the client.
func NewBusyKeys(c Cluster) *BusyKeys { return &BusyKeys{cluster: c} }

// Serve responds with this node's own keys.
func (b *BusyKeys) Serve(own func(durablekeys.LoadQuery) []durablekeys.KeyLoad) {
	callBusyKeys.Serve(b.cluster, func(_ context.Context, q durablekeys.LoadQuery) ([]durablekeys.KeyLoad, error) { return own(q), nil })
}

// Busiest implements [durablekeys.Ranker]. A node that does not respond is missing. One that is down is not: others lead its keys.
func (b *BusyKeys) Busiest(ctx context.Context, q durablekeys.LoadQuery) (keys []durablekeys.KeyLoad, missing []string) {
	responses := callBusyKeys.Gather(ctx, b.cluster, q)
	for name, row := range b.cluster.State().Nodes.All() {
		own, hasResponded := responses[name]
		if !hasResponded && row.State != fsm.NodeStateDown {
			missing = append(missing, name)
		}
		keys = append(keys, own...)
	}
	return q.Rank(keys), missing
}
