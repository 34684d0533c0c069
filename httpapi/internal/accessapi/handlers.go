// Package accessapi serves tokens, signing in, invitations and the audit trail.
package accessapi

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/signin"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Audit     AuditTrail // may be nil
	Inviter   Inviter    // may be nil
	Authority Authority  // nil in a cluster without a CA
	// SignIns holds the sessions of the web UI.
	SignIns *signin.Sessions[*fsm.Token]
	// Routes returns the whole table, for whoami.
	Routes func() []*api.Route
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps Deps
}

// New returns the handlers. It resolves missing and optional dependencies.
func New(deps Deps) *Handlers {
	if deps.Inviter == nil {
		deps.Inviter = noInviter{}
	}
	return &Handlers{deps: deps}
}

// withAudit returns a handler, or one that refuses the request if the node has no audit trail.
func (h *Handlers) withAudit(handle api.Handler) api.Handler {
	if h.deps.Audit == nil {
		return func(c *api.Call) error { return errNoAudit(c.Node()) }
	}
	return handle
}
