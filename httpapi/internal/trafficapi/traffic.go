package trafficapi

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// TrafficSource reports the traffic of all nodes after a time.
type TrafficSource interface {
	TrafficSince(ctx context.Context, since time.Time) (*client.Traffic, error)
	// TrafficDetails reports one group, or of all if it is "".
	TrafficDetails(ctx context.Context, group string) (*client.TrafficDetails, error)
}

// TrafficRoutes returns the routes of traffic statistics.
func (h *Handlers) TrafficRoutes() []*api.Route {
	return []*api.Route{{
		ID: "get-traffic", Method: http.MethodGet, Path: "/v1/traffic", Tag: "services", Access: api.Viewer,
		Summary: "Get each service's requests, errors and latency for the last hour, from all nodes",
		Query:   []api.Param{api.SinceParam}, Answer: client.Traffic{}, Handle: h.withTraffic(h.getTraffic),
	}, {
		ID: "get-traffic-details", Method: http.MethodGet, Path: "/v1/traffic/details", Tag: "services", Access: api.Viewer,
		Summary: "Get traffic by service and node, failures by cause, latency histograms and ejected instances",
		Query:   []api.Param{{Name: "group", Kind: "string", Doc: "Only the service of this group."}}, Answer: client.TrafficDetails{}, Handle: h.withTraffic(h.getTrafficDetails),
	}}
}

func (h *Handlers) getTraffic(c *api.Call) error {
	return c.Result(h.deps.Traffic.TrafficSince(c.Ctx, c.Query.Since()))
}

func (h *Handlers) getTrafficDetails(c *api.Call) error {
	return c.Result(h.deps.Traffic.TrafficDetails(c.Ctx, c.Query.Get("group")))
}
