package scaling

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
)

// Fleet is the nodes of one state with their free capacity. It follows the placements that are made in it, and is used
// by one goroutine.
type Fleet struct{ ledger capacity.Ledger }

// NewFleet reads a fleet from a state. The nodes in avoid get no placements; its values say why, as in "does not respond".
func NewFleet(s *fsm.State, now time.Time, avoid map[string]string) *Fleet {
	return &Fleet{*capacity.NewLedger(s, now, avoid)}
}

// Placement is the outcome of [Place]. Nodes has one name for each instance that was placed. Unplaced counts the others,
// for which Causes list the obstacles, and Reason has them in one sentence.
type Placement = capacity.Placement

// Place chooses nodes for new instances of a group, and reserves them in the fleet. It prefers the zone and then the node
// with the fewest instances of the group, then a disk that is not low, then the most free resources, then the fewest
// instances of any group, then the first name. The same fleet always gives the same placement.
func Place(f *Fleet, g *fsm.Group, t *fsm.Template, count int) Placement {
	return f.ledger.Place(g, t, count, capacity.ShunNone)
}
