package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// TrafficSource tells the traffic of all nodes after a time.
type TrafficSource interface {
	TrafficSince(ctx context.Context, since time.Time) (*client.Traffic, error)
	// TrafficDetails tells of one group, or of all if it is "".
	TrafficDetails(ctx context.Context, group string) (*client.TrafficDetails, error)
}

func trafficRoutes() []*route {
	return []*route{{
		id: "get-traffic", method: http.MethodGet, path: "/v1/traffic", tag: "services", access: Viewer,
		summary: "Get each service's requests, errors and latency for the last hour, from all nodes",
		query:   []param{sinceParam}, answer: client.Traffic{}, handle: getTraffic,
	}, {
		id: "get-traffic-details", method: http.MethodGet, path: "/v1/traffic/details", tag: "services", access: Viewer,
		summary: "Get traffic by service and node, failures by cause, latency histograms and ejected instances",
		query:   []param{{name: "group", kind: "string", doc: "Only the service of this group."}}, answer: client.TrafficDetails{}, handle: getTrafficDetails,
	}}
}

// sinceParam lets a reader fetch only what is new. It is never changed.
var sinceParam = param{name: "since", kind: "integer", isTime: true, doc: "Only data after this time, in Unix milliseconds."}

// since is the time of the parameter; zero without one.
func (c *call) since() time.Time {
	if c.query.Get(sinceParam.name) == "" {
		return time.Time{}
	}
	return time.UnixMilli(c.number64(sinceParam.name))
}

func getTraffic(c *call) error {
	if c.s.cfg.Traffic == nil {
		return fsm.Errorf(fsm.Unavailable, "node", c.s.cfg.Node, "does not store traffic history")
	}
	return c.result(c.s.cfg.Traffic.TrafficSince(c.ctx, c.since()))
}

func getTrafficDetails(c *call) error {
	if c.s.cfg.Traffic == nil {
		return fsm.Errorf(fsm.Unavailable, "node", c.s.cfg.Node, "does not store traffic history")
	}
	return c.result(c.s.cfg.Traffic.TrafficDetails(c.ctx, c.query.Get("group")))
}
