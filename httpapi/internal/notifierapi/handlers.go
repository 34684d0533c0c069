// Package notifierapi serves notifiers.
package notifierapi

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Notifiers Notifiers // may be nil
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps             Deps
	notifierResource api.Resource[fsm.Notifier]
}

// New returns the handlers.
func New(deps Deps) *Handlers {
	h := &Handlers{deps: deps}
	h.notifierResource = h.newNotifierResource()
	return h
}

// withNotifiers returns a handler, or one that refuses the request if the node has no notifiers.
func (h *Handlers) withNotifiers(handle api.Handler) api.Handler {
	if h.deps.Notifiers == nil {
		return func(*api.Call) error { return errNoNotifiers() }
	}
	return handle
}

func errNoNotifiers() error { return api.Unavailable("does not support notifiers") }
