// Package clusterapi serves nodes, drains, leadership and snapshots.
package clusterapi

import (
	"context"
	"io"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Membership Membership
	Status     func() client.ClusterStatus
	// LostSecrets lists the secrets that this cluster cannot open.
	LostSecrets func(*api.Call) []string
	// Explain describes why a group is as it is, or returns "".
	Explain func(group string) string
	// Evidence supplies the nodes' reports about slow replicas.
	Evidence func(context.Context) diagnosis.Evidence

	// The rest may be nil.
	AskToLeave               func(ctx context.Context, node string) error
	AcknowledgeLoss          func(ctx context.Context, node string) (int, error)
	AcknowledgeSecondCluster func() bool
	Fleet                    Fleet
	NodeMetrics              func(ctx context.Context, node string) ([]byte, error)
	Interpreters             func(ctx context.Context) map[string]map[string]bool
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps Deps
}

// New returns the handlers. It resolves missing and optional dependencies.
func New(deps Deps) *Handlers {
	if deps.AcknowledgeLoss == nil {
		deps.AcknowledgeLoss = noLosses
	}
	if deps.AcknowledgeSecondCluster == nil {
		deps.AcknowledgeSecondCluster = func() bool { return false }
	}
	if deps.Fleet == nil {
		deps.Fleet = noFleet{}
	}
	if deps.NodeMetrics == nil {
		deps.NodeMetrics = noNodeMetrics
	}
	if deps.Interpreters == nil {
		deps.Interpreters = func(context.Context) map[string]map[string]bool { return nil }
	}
	return &Handlers{deps: deps}
}

// Membership changes the members of the cluster, and saves or replaces its whole state.
type Membership interface {
	// Leave takes this node out of the cluster.
	Leave(ctx context.Context) error
	// RemoveMember takes another node out of the cluster; one that lives only
	// with force.
	RemoveMember(ctx context.Context, name string, force bool) error
	// TransferLeadership hands leadership over; to may be empty.
	TransferLeadership(ctx context.Context, to string) error

	// SaveSnapshot writes the state.
	SaveSnapshot(ctx context.Context, w io.Writer) error
	// RestoreSnapshot checks a snapshot and replaces the state everywhere.
	RestoreSnapshot(ctx context.Context, r io.Reader, recovery string) error
}

// Fleet previews drains.
type Fleet interface {
	PreviewDrain(s *fsm.State, node string) ([]client.DrainMove, error)
}

type noFleet struct{}

func (noFleet) PreviewDrain(*fsm.State, string) ([]client.DrainMove, error) {
	return nil, api.Unavailable("does not support drain previews")
}

func noNodeMetrics(context.Context, string) ([]byte, error) {
	return nil, api.Unavailable("does not fetch the metrics of other nodes")
}

func noLosses(context.Context, string) (int, error) {
	return 0, api.Unavailable("does not keep lost changes")
}
