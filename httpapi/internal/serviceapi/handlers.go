// Package serviceapi serves service discovery: endpoints and their streams, Prometheus targets, and a subset of Consul's API.
package serviceapi

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Status  func() client.ClusterStatus
	Version string
	// StartIndex is the index of the state when the server is made.
	StartIndex uint64
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps      Deps
	directory *directory
}

// New returns the handlers.
func New(deps Deps) *Handlers {
	encoded := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "paceline_http_service_encodes_total", Help: "Service responses encoded; all readers of the same version share one.",
	})
	return &Handlers{deps: deps, directory: newDirectory(deps.StartIndex, encoded)}
}

// NoteChanges wakes the readers of the services that a change set has changed.
func (h *Handlers) NoteChanges(set fsm.ChangeSet) { h.directory.note(set) }

// Collector returns the count of encoded responses.
func (h *Handlers) Collector() prometheus.Collector { return h.directory.encoded }

// Feeds returns how many services have waiting readers. Tests use it.
func (h *Handlers) Feeds() int {
	h.directory.mu.Lock()
	defer h.directory.mu.Unlock()
	return len(h.directory.feeds)
}
