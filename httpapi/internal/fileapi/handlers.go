// Package fileapi serves plan, apply and export, which handle the descriptions of all kinds of resources.
package fileapi

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Kinds api.Kinds
	// CheckBatchFits refuses a batch whose reshards and new replicas do not fit in memory together.
	CheckBatchFits func(*api.Batch, *api.Call) error
	// AddSecretValues adds the request's new and changed secrets to a batch that has its templates.
	AddSecretValues func(*api.Batch, *api.Call) error
	// InspectPlannedImages adds reports on the groups' images to a plan.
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
