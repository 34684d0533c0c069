package remote

import (
	"context"
	"encoding/json"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// suspectsTimeout bounds the question to the leader which instances are spared.
const suspectsTimeout = 300 * time.Millisecond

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

// Serve responds with what this node's reconciler spares.
func (s *Suspects) Serve() {
	s.cluster.Handle(callSuspects, func(context.Context, []byte) ([]byte, error) {
		return json.Marshal(s.reconciler.Spared())
	})
}

// Of returns what the leader spares, for the explanation of a group; nothing
// when none of its instances is unhealthy, or the leader does not say.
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
	ctx, cancel := context.WithTimeout(context.Background(), suspectsTimeout)
	defer cancel()
	var spared map[string]string
	if answer, err := s.cluster.Call(ctx, leader, callSuspects, nil); err != nil || json.Unmarshal(answer, &spared) != nil {
		return nil
	}
	return spared
}
