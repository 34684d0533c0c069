// Package deployapi serves the deploy of a group and its template in one command, and the plan of such a deploy.
package deployapi

import (
	"context"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	// TemplateResource and GroupResource read the merged descriptions as their PUTs do.
	TemplateResource api.Resource[fsm.Template]
	GroupResource    api.Resource[fsm.Group]
	// DeployedImage reports on the image of a group that was just deployed.
	DeployedImage func(*api.Call, *fsm.Group) *client.ImageReport
	// InspectPlannedImages adds such reports to a plan.
	InspectPlannedImages func(*api.Call, *fsm.Plan)
	// DeclaredVolumes returns the VOLUME paths of the image that a group runs with a template, if a node knows them.
	DeclaredVolumes func(ctx context.Context, group string, t *fsm.Template) (paths []string, known bool)
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps Deps
}

// New returns the handlers.
func New(deps Deps) *Handlers { return &Handlers{deps: deps} }
