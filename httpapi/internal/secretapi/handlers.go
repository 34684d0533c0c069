// Package secretapi serves secrets, and checks the values that services use as certificates and passwords.
package secretapi

import "github.com/pacelinehq/paceline/httpapi/internal/api"

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Secrets Secrets // may be nil
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps Deps
}

// New returns the handlers.
func New(deps Deps) *Handlers { return &Handlers{deps: deps} }

// withSecrets returns a handler, or one that refuses the request if the node has no secrets.
func (h *Handlers) withSecrets(handle api.Handler) api.Handler {
	if h.deps.Secrets == nil {
		return h.checkStoresSecrets
	}
	return handle
}

func (h *Handlers) checkStoresSecrets(c *api.Call) error {
	if h.deps.Secrets == nil {
		return api.Unavailable(c.Node() + " does not store secrets")
	}
	return nil
}
