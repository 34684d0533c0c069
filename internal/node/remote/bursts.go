package remote

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
)

// DemandSource is a proxy that reports the requests of the last second.
type DemandSource interface {
	LatestDemand(visit func(group string, arriving, waiting float64))
}

// ServeDemand responds for this node's proxy, which is nil if it has none.
func (s *Samples) ServeDemand(proxy DemandSource) {
	handleJSON(s.cluster, callDemand, func(context.Context, struct{}) (any, error) {
		groups := map[string]fsm.Burst{}
		if proxy != nil {
			proxy.LatestDemand(func(group string, arriving, waiting float64) {
				groups[group] = fsm.Burst{Requests: arriving, Waiting: waiting}
			})
		}
		return groups, nil
	})
}

// CollectDemand implements [scaling.DemandCollector]. A node that does not respond only lowers the sums.
func (s *Samples) CollectDemand(ctx context.Context) map[string]fsm.Burst {
	sums := map[string]fsm.Burst{}
	for _, groups := range gather[map[string]fsm.Burst](ctx, s.cluster, callDemand, []byte("{}")) {
		for group, part := range groups {
			sum := sums[group]
			sums[group] = fsm.Burst{Requests: sum.Requests + part.Requests, Waiting: sum.Waiting + part.Waiting}
		}
	}
	return sums
}
