package cli_test

import (
	"context"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// drainedAreDown confirms each erasure at once, except for the nodes that a script has drained.
type drainedAreDown struct{ cluster *httpapitest.Cluster }

func (drainedAreDown) Backlog() durablekeys.ErasureBacklog { return durablekeys.ErasureBacklog{} }

func (d drainedAreDown) Force(context.Context, string, durablekeys.ErasedKeys) (nodes []durablekeys.NodeErasure, _ error) {
	for name, n := range d.cluster.State().Nodes.All() {
		if n.Drained() {
			nodes = append(nodes, durablekeys.NodeErasure{Node: name, IsDown: true, Obstacle: "it is down"})
		} else {
			nodes = append(nodes, durablekeys.NodeErasure{Node: name, IsConfirmed: true, SetAside: []string{"/data/\x1b[2Jstore.set-aside"}})
		}
	}
	return nodes, nil
}
