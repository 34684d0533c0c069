// Package sessionapi serves sticky sessions and their data, for applications that do not use the proxy.
package sessionapi

import (
	"sync/atomic"

	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Cluster api.Cluster
	// Sessions may be nil: each session is then assigned with a command of its own.
	Sessions Sessions
	// SessionData may be nil: the data is then kept in the replicated state.
	SessionData SessionStore
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps Deps
	turn atomic.Uint64 // round robin over the instances that sessions are routed to
}

// New returns the handlers. It resolves missing and optional dependencies.
func New(deps Deps) *Handlers {
	if deps.Sessions == nil {
		deps.Sessions = oneByOne{deps.Cluster}
	}
	if deps.SessionData == nil {
		deps.SessionData = replicatedData{deps.Cluster}
	}
	return &Handlers{deps: deps}
}
