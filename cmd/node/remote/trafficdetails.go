package remote

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/routing/history"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// detailedSteps is how far back the details of traffic reach.
const detailedSteps = int64(15 * time.Minute / history.Length)

type detailsRequest struct {
	Group string `json:"group"`
	Last  int64  `json:"last"`
}

type detailsResponse struct {
	history.Report
	Ejections []client.Ejection `json:"ejections"`
}

// serveTrafficDetails returns this node's recent traffic and its ejections, for one group or, if none is named, for all.
func (t *Traffic) serveTrafficDetails(_ context.Context, q detailsRequest) (detailsResponse, error) {
	a := detailsResponse{Report: history.Reduce(t.own.Since(q.Last-detailedSteps), q.Group, q.Last)}
	if t.proxy != nil {
		t.proxy.Ejections(func(group, instance, why string, age time.Duration) {
			if q.Group == "" || q.Group == group {
				a.Ejections = append(a.Ejections, client.Ejection{Group: group, Instance: instance, By: t.node, Reason: why, Since: t.cluster.Now().Add(-age).UTC()})
			}
		})
	}
	return a, nil
}

// TrafficDetails implements [httpapi.TrafficSource].
func (t *Traffic) TrafficDetails(ctx context.Context, group string) (*client.TrafficDetails, error) {
	last := history.StepAt(t.cluster.Now().Add(-trafficSettled))
	responses := callTrafficDetails.Gather(ctx, t.cluster, detailsRequest{Group: group, Last: last})
	out := detailsView(responses)
	out.Missing = appendMissing(out.Missing, t.cluster.State(), responses)
	return out, nil
}

// detailsView adds up the responses of the nodes.
func detailsView(responses map[string]detailsResponse) *client.TrafficDetails {
	out := &client.TrafficDetails{
		StepMs: history.Length.Milliseconds(), Steps: []client.TrafficStep{}, Groups: map[string]client.InstanceTraffic{},
		Nodes: map[string]map[string]client.InstanceTraffic{}, Ejections: []client.Ejection{}, Missing: []string{},
	}
	steps, groups := map[int64]history.Flow{}, map[string]history.Flow{}
	for node, a := range responses {
		out.Ejections = append(out.Ejections, a.Ejections...)
		for number, f := range a.Steps {
			steps[number] = steps[number].Plus(f)
		}
		if a.Groups != nil {
			out.Nodes[node] = map[string]client.InstanceTraffic{}
		}
		for name, f := range a.Groups {
			out.Nodes[node][name], groups[name] = flowView(f), groups[name].Plus(f)
		}
	}
	slices.SortFunc(out.Ejections, func(a, b client.Ejection) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Instance, b.Instance), cmp.Compare(a.By, b.By))
	})
	for name, f := range groups {
		out.Groups[name] = flowView(f)
	}
	for bucket := range proxy.LatencyBuckets {
		out.BoundsMs = append(out.BoundsMs, float64(proxy.LatencyBound(bucket))/float64(time.Millisecond))
	}
	for _, number := range slices.Sorted(maps.Keys(steps)) {
		f := steps[number]
		out.Steps = append(out.Steps, client.TrafficStep{At: history.EndOf(number).UnixMilli(), InstanceTraffic: flowView(f), Failures: f.Failures, Latency: f.Latency})
	}
	return out
}
