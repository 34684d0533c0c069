// Package trafficapi serves the traffic statistics and the access logs of the proxies.
package trafficapi

import (
	"context"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Traffic    TrafficSource // may be nil
	AccessLogs AccessLogs    // may be nil
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps Deps
}

// New returns the handlers. It resolves missing and optional dependencies.
func New(deps Deps) *Handlers {
	if deps.AccessLogs == nil {
		deps.AccessLogs = noAccessLogs{}
	}
	return &Handlers{deps: deps}
}

// withTraffic returns a handler, or one that refuses the request if the node has no traffic history.
func (h *Handlers) withTraffic(handle api.Handler) api.Handler {
	if h.deps.Traffic == nil {
		return func(c *api.Call) error {
			return fsm.Errorf(fsm.Unavailable, "node", c.Node(), "does not store traffic history")
		}
	}
	return handle
}

type noAccessLogs struct{}

func (noAccessLogs) AccessLog(context.Context, *fsm.Group, client.AccessLogQuery) (*client.AccessLog, error) {
	return nil, api.Unavailable("does not serve access logs")
}
