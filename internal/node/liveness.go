package node

import (
	"slices"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/internal/shared/optional"
	"github.com/pacelinehq/paceline/scaling"
)

// liveness is the node watcher's view of the other nodes.
type liveness struct {
	scaling.Liveness
	cluster *cluster.Cluster
}

var _ optional.Departures = liveness{}

// HasLeft implements [optional.Departures].
func (l liveness) HasLeft(node string) bool {
	return slices.ContainsFunc(l.cluster.Status().Members, func(m cluster.Member) bool {
		return m.Name == node && m.Status == cluster.StatusLeft
	})
}
