package instanceapi

import (
	"iter"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// shownInstance returns an instance as clients see it. The health of one whose node is down is out of date, and is withheld.
func shownInstance(s *fsm.State, i *fsm.Instance) *fsm.Instance {
	if !s.IsOnDownNode(i) {
		return i
	}

	shown := *i
	shown.Health, shown.HealthReason = fsm.Unknown, client.HealthNodeDown
	shown.Reason = "node " + i.Node + " is down; the instance may still be running"
	if s.IsRetained(i) {
		shown.Reason = "node " + i.Node + " is down; the instance responds, and serves until it is replaced"
	}
	return &shown
}

// ShownInstances applies shownInstance to the rows of a listing.
func ShownInstances(s *fsm.State, rows iter.Seq2[string, *fsm.Instance]) iter.Seq2[string, *fsm.Instance] {
	return api.MapRows(rows, func(i *fsm.Instance) *fsm.Instance { return shownInstance(s, i) })
}
