package remote

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// LeaderCluster is a [Cluster] that knows its leader.
type LeaderCluster interface {
	Cluster
	Leader() (name, apiAddr string, ok bool)
}

// Reconciler reports the unhealthy instances that it does not replace, each with the reason.
type Reconciler interface {
	Spared() map[string]string
}

// Suspects asks the leader which unhealthy instances it spares.
type Suspects struct {
	node       string
	cluster    LeaderCluster
	reconciler Reconciler
}

// NewSuspects returns the client of a node.
func NewSuspects(node string, c LeaderCluster, r Reconciler) *Suspects {
	return &Suspects{node: node, cluster: c, reconciler: r}
}

// Serve responds with the instances that this node's reconciler spares.
func (s *Suspects) Serve() {
	callSuspects.Serve(s.cluster, func(context.Context, rpc.None) (map[string]string, error) {
		return s.reconciler.Spared(), nil
	})
}

// Of returns the unhealthy instances that the leader does not replace, each with the reason, for a group's explanation.
// It returns nil if the group has no unhealthy instance, or the leader does not respond.
func (s *Suspects) Of(state *fsm.State, group string) map[string]string {
	sick := false
	for _, i := range state.InstancesOf(group) {
		sick = sick || (i.State == fsm.Running && i.Health == fsm.Unhealthy)
	}
	leader, _, ok := s.cluster.Leader()
	switch {
	case !sick || !ok:
		return nil
	case leader == s.node:
		return s.reconciler.Spared()
	}

	spared, err := callSuspects.Ask(context.Background(), s.cluster.Call, leader, rpc.None{})
	if err != nil {
		return nil
	}
	return spared
}
