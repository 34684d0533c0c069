package node

import (
	"slices"

	"github.com/pacelinehq/paceline/cluster"
)

// liveness is the loops' view of the other nodes.
type liveness struct {
	Cluster
	members *cluster.Cluster
}

// HasLeft implements [scaling.Liveness].
func (l liveness) HasLeft(node string) bool {
	return slices.ContainsFunc(l.members.Status().Members, func(m cluster.Member) bool {
		return m.Name == node && m.Status == cluster.StatusLeft
	})
}
