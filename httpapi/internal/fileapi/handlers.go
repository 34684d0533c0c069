// Package fileapi serves plan, apply and export, which handle the descriptions of all kinds of resources.
package fileapi

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Kinds api.Kinds
	// CheckBatchFits refuses a batch whose reshards and new replicas do not fit in memory together.
	CheckBatchFits func(*api.Batch, *api.Call) error
	// InspectPlannedImages adds reports on the groups' images to a plan.
	InspectPlannedImages func(*api.Call, *fsm.Plan)
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps Deps
}

// New returns the handlers.
func New(deps Deps) *Handlers { return &Handlers{deps: deps} }
