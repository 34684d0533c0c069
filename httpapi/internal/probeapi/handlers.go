// Package probeapi serves the endpoints that describe the responding node: the index, probes, metrics and the OpenAPI document.
package probeapi

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Cluster  api.Cluster
	Status   func() client.ClusterStatus
	Version  string
	Gatherer prometheus.Gatherer
	// Routes returns the whole table, and Document its OpenAPI document.
	Routes   func() []*api.Route
	Document func() ([]byte, error)
	// Ready adds checks to /readyz; it may be nil.
	Ready func() []client.Check
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps    Deps
	leaving atomic.Pointer[string] // why the node is about to stop
}

// New returns the handlers. It resolves missing and optional dependencies.
func New(deps Deps) *Handlers {
	if deps.Ready == nil {
		deps.Ready = func() []client.Check { return nil }
	}
	return &Handlers{deps: deps}
}

// NotReady makes /readyz fail with a reason.
func (h *Handlers) NotReady(reason string) { h.leaving.Store(&reason) }
