// Package volumeapi serves volumes, with their moves, adoptions and reverts.
package volumeapi

import (
	"context"

	"github.com/pacelinehq/paceline/client"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Volumes VolumeSource // may be nil
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps Deps
}

// New returns the handlers. It resolves missing and optional dependencies.
func New(deps Deps) *Handlers {
	if deps.Volumes == nil {
		deps.Volumes = noDisks{}
	}
	return &Handlers{deps: deps}
}

// noDisks stands in on a node that cannot ask the others.
type noDisks struct{}

func (noDisks) Volumes(context.Context) ([]client.NodeVolumes, []string) { return nil, nil }
