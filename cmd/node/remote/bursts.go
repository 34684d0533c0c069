package remote

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
)

// DemandSource is a proxy that reports the requests of the last second.
type DemandSource interface {
	LatestDemand(visit func(group string, arriving, waiting float64))
}

// ServeDemand responds for this node's proxy, which is nil if it has none. The response is packed,
// because the leader decodes one from every node every second.
func (s *Samples) ServeDemand(proxy DemandSource) {
	callDemand.Serve(s.cluster, func(context.Context, struct{}) ([]byte, error) {
		var list []scaling.MetricSample
		if proxy != nil {
			proxy.LatestDemand(func(group string, arriving, waiting float64) {
				list = append(list, scaling.MetricSample{Group: group, Metric: "requests", Value: arriving})
				if waiting > 0 {
					list = append(list, scaling.MetricSample{Group: group, Metric: "waiting", Value: waiting})
				}
			})
		}
		return scaling.PackSamples(list), nil
	})
}

// CollectDemand implements [scaling.Collector]. A node that does not respond only lowers the sums.
func (s *Samples) CollectDemand(ctx context.Context) map[string]fsm.Burst {
	sums := map[string]fsm.Burst{}
	var list []scaling.MetricSample
	_ = callDemand.AskAll(ctx, s.cluster, struct{}{}, func(_ string, packed []byte) (err error) {
		list, err = scaling.UnpackSamples(list[:0], packed)
		for _, part := range list {
			sum := sums[part.Group]
			switch part.Metric {
			case "requests":
				sum.Requests += part.Value
			case "waiting":
				sum.Waiting += part.Value
			}
			sums[part.Group] = sum
		}
		return err
	})
	return sums
}
