// Package keyspaceapi serves keyspaces, with their shards, reshards, keys and jobs.
package keyspaceapi

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Keys         Keys                  // nil on a node without a store
	Jobs         Jobs                  // may be nil
	ShardLoads   shardload.Source      // may be nil
	DurableKeys  durablekeys.Inspector // nil on a node without a store
	Counter      durablekeys.Counter   // nil on a node without a store
	Ranker       durablekeys.Ranker    // may be nil
	Repairs      durablekeys.Repairer  // nil on a node without a store
	Eraser       durablekeys.Eraser    // nil on a node without a store
	SetAside     SetAside              // nil on a node without a store
	Evidence     func(context.Context) diagnosis.Evidence
	WriteTimeout time.Duration

	DurableSender durablekeys.OperatorSender // nil on a node without a proxy
	TurnHistory   durablekeys.TurnHistory    // may be nil
}

// Handlers serves the routes of this package.
type Handlers struct{ deps Deps }

// New returns the handlers.
func New(deps Deps) *Handlers { return &Handlers{deps: deps} }

// withJobs returns a handler, or one that refuses the request if the node has no store.
func (h *Handlers) withJobs(handle api.Handler) api.Handler {
	if h.deps.Jobs == nil {
		return func(c *api.Call) error { return api.Unavailable(c.Node() + " has no store") }
	}
	return handle
}

// Collectors returns the metrics of shards and reshards. A scrape ends with ctx.
func (h *Handlers) Collectors(ctx context.Context, cluster api.Cluster) []prometheus.Collector {
	return []prometheus.Collector{shardCollector{cluster}, reshardCollector{ctx, cluster, h.deps.Keys}}
}
