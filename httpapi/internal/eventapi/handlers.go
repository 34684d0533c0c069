// Package eventapi derives events from the changes of the state, and serves them and the stream of the state.
package eventapi

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Cluster api.Cluster
	Kinds   api.Kinds
	// Notify is called with each change set, before its events can be read.
	Notify func(fsm.ChangeSet)
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps Deps
	hub  *hub
}

// New returns the handlers.
func New(deps Deps) *Handlers {
	return &Handlers{deps: deps, hub: &hub{cluster: deps.Cluster, kinds: deps.Kinds, notify: deps.Notify}}
}

// Run follows the cluster's changes until ctx ends.
func (h *Handlers) Run(ctx context.Context) { h.hub.run(ctx) }

// Await returns once the events up to an index can be read. Tests use it.
func (h *Handlers) Await(index uint64) {
	for {
		_, _, news := h.hub.after(place{index: index})
		if h.hub.end().index >= index {
			return
		}
		<-news
	}
}
