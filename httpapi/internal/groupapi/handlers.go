// Package groupapi serves groups, their status and their maintenance.
package groupapi

import (
	"context"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Status func() client.ClusterStatus
	// Explain describes why a group is as it is, or returns "".
	Explain func(group string) string
	// Verdict returns the verdict on a group, or nil. It may wait briefly for other nodes.
	Verdict func(c *api.Call, s *fsm.State, group string) *client.Verdict
	// CheckSuppliedCertificate and CheckAccessRules refuse a group whose secrets are not usable.
	CheckSuppliedCertificate, CheckAccessRules func(*api.Call, *fsm.Group) error
	// InspectImage reports on the image that a group runs with a template.
	InspectImage func(ctx context.Context, s *fsm.State, group string, t *fsm.Template) *client.ImageReport
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps          Deps
	groupResource api.Resource[fsm.Group]
}

// New returns the handlers.
func New(deps Deps) *Handlers {
	h := &Handlers{deps: deps}
	h.groupResource = h.newGroupResource()
	return h
}

// Resource returns how groups are written.
func (h *Handlers) Resource() api.Resource[fsm.Group] { return h.groupResource }
