package httpapitest

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/client"
)

// Traffic has one step of traffic, of the group "web".
type Traffic struct{}

// TrafficSince implements httpapi.TrafficSource.
func (Traffic) TrafficSince(_ context.Context, since time.Time) (*client.Traffic, error) {
	const end = 1_000_000
	t := &client.Traffic{StepMs: 5000, At: []int64{}, Groups: map[string]*client.TrafficSeries{}, Nodes: map[string]float64{"n1": 12},
		Instances: map[string]client.InstanceTraffic{InstanceID(1): {Requests: 12}}, Missing: []string{"n2"}}
	if since.UnixMilli() < end {
		p99, healthy := 7.5, 2
		t.At = append(t.At, end)
		t.Groups["web"] = &client.TrafficSeries{
			Requests: []float64{12}, Errors: []float64{0}, P50Ms: []*float64{nil}, P99Ms: []*float64{&p99}, Healthy: []*int{&healthy},
		}
	}
	return t, nil
}

// TrafficDetails implements httpapi.TrafficSource.
func (Traffic) TrafficDetails(context.Context, string) (*client.TrafficDetails, error) {
	groups := map[string]client.InstanceTraffic{"web": {Requests: 12}}
	return &client.TrafficDetails{
		StepMs: 5000, Steps: []client.TrafficStep{{At: 1_000_000, InstanceTraffic: groups["web"], Latency: []uint64{0, 60}}}, BoundsMs: []float64{8},
		Groups: groups, Nodes: map[string]map[string]client.InstanceTraffic{"n1": groups}, Ejections: []client.Ejection{}, Missing: []string{"n2"},
	}, nil
}
