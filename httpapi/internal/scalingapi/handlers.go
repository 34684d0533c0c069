// Package scalingapi serves policies and suspensions, the samples that they read, and the decisions, history and costs that result.
package scalingapi

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	// Verdict returns the verdict on a group, or nil. It may wait briefly for other nodes.
	Verdict func(c *api.Call, s *fsm.State, group string) *client.Verdict

	// All of these may be nil.
	Metrics MetricsSink
	History History
	// Forecast returns the load that a predictive policy expects, and whether it has a forecast.
	Forecast func(ctx context.Context, p *fsm.Policy, now time.Time, horizon time.Duration) (float64, bool)
	// Actual describes what keeps a group below its desired size.
	Actual func(s *fsm.State, group string) (policy.Actual, error)
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps       Deps
	csvFiles   atomic.Int64 // imports and exports under way
	simulating sync.Mutex   // held by the running backtest
}

// New returns the handlers. It resolves missing and optional dependencies.
func New(deps Deps) *Handlers {
	if deps.Metrics == nil {
		deps.Metrics = noMetrics{}
	}
	if deps.Forecast == nil {
		deps.Forecast = noForecast
	}
	return &Handlers{deps: deps}
}

// withHistory returns a handler, or one that refuses the request if the node has no history.
func (h *Handlers) withHistory(handle api.Handler) api.Handler {
	if h.deps.History == nil {
		return func(c *api.Call) error { return api.Unavailable(c.Node() + " does not store history") }
	}
	return handle
}

type noMetrics struct{}

func (noMetrics) PushMetrics(context.Context, string, []client.MetricSample) error {
	return api.Unavailable("does not accept metrics")
}

func noForecast(context.Context, *fsm.Policy, time.Time, time.Duration) (float64, bool) {
	return 0, false
}
