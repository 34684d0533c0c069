// Package statusapi serves the overview of the cluster with its problems, and exports those as metrics.
package statusapi

import (
	"context"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Node    string
	Cluster api.Cluster
	Status  func() client.ClusterStatus
	// Evidence supplies the live data of a diagnosis.
	Evidence func(context.Context) diagnosis.Evidence
	// ClusterStatus returns the state that a request asks for, and the cluster's status.
	ClusterStatus func(*api.Call) (*fsm.State, client.ClusterStatus, error)
	// RunningReshards returns the progress of the reshards that are under way, by keyspace.
	RunningReshards func(context.Context, *fsm.State) map[string]*client.ReshardStatus
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps Deps
}

// New returns the handlers.
func New(deps Deps) *Handlers { return &Handlers{deps: deps} }
