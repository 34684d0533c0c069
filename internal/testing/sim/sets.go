package sim

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// SetStats count what the invariants of sets had to check.
type SetStats struct {
	// Stops counts the healthy members that the reconciler stopped, and BrokenVersions those that a member launched.
	Stops, BrokenVersions int
}

func (s *SetStats) add(o SetStats) {
	s.Stops += o.Stops
	s.BrokenVersions += o.BrokenVersions
}

// setInvariants checks the members of the set. It follows the rows change by change, so that it sees them as each command of
// an entry did. It does not use the product's rules for turns.
type setInvariants struct {
	w *World
	// living has each member's instance that has not terminated.
	living map[string]*fsm.Instance
	nodes  map[string]*fsm.Node
	// registeredAt is when each node last registered.
	registeredAt map[string]time.Time
	// failures counts each member's failed instances since one was stable.
	failures map[string]int
	// triedBy is the member that launched each broken version first.
	triedBy   map[string]string
	hasServed bool
}

func newSetInvariants(w *World) *setInvariants {
	return &setInvariants{
		w: w, living: map[string]*fsm.Instance{}, nodes: map[string]*fsm.Node{}, registeredAt: map[string]time.Time{},
		failures: map[string]int{}, triedBy: map[string]string{},
	}
}

// checkEntry checks the changes of one entry. stopped are the instances that the reconciler has named in a stop.
func (inv *setInvariants) checkEntry(s *fsm.State, changes []fsm.Change, stopped []string) {
	for _, c := range changes {
		switch row := c.New().(type) {
		case *fsm.Node:
			if old := inv.nodes[row.Name]; old == nil || old.Incarnation != row.Incarnation {
				inv.registeredAt[row.Name] = s.Time()
			}
			inv.nodes[row.Name] = row
		case *fsm.Instance:
			if isMember(row.Group) {
				inv.checkStep(s, row, slices.Contains(stopped, row.ID))
			}
		}
	}
}

func (inv *setInvariants) checkStep(s *fsm.State, i *fsm.Instance, isStoppedByReconciler bool) {
	old := inv.living[i.Group]
	switch {
	case old == nil:
		inv.checkApart(s, i)
		inv.checkVersion(s, i)
	case old.ID != i.ID:
		inv.w.violate("set members stay apart", "%s of %s is %s beside %s, at index %d", i.ID, i.Group, i.State, old.ID, s.Index())
	case old.Serves() && i.State == fsm.Draining && isStoppedByReconciler && inv.hasServed:
		inv.checkOthers(s, i)
	}

	inv.hasServed = inv.hasServed || i.Traffic == fsm.CheckPassing
	inv.living[i.Group] = i
	if !i.StableAt.IsZero() && !i.StableAt.After(s.Time()) {
		inv.failures[i.Group] = 0
	} else if old != nil && old.State.Active() && (i.State == fsm.Failed || i.UnhealthyReason != "") {
		inv.failures[i.Group]++
	}
	if i.State.Terminal() {
		delete(inv.living, i.Group)
	}
}

// checkOthers checks that the other members can do without one that is stopped: by their rows, and by their machines.
func (inv *setInvariants) checkOthers(s *fsm.State, stopped *fsm.Instance) {
	inv.count(SetStats{Stops: 1})
	for _, g := range memberGroups() {
		why := ""
		switch i := inv.living[g.Name]; {
		case g.Name == stopped.Group:
		case i == nil || !i.Serves():
			why = "is not healthy"
		case inv.nodes[i.Node].State == fsm.NodeStateDown:
			why = "is on a node that is down"
		case s.Time().Sub(i.HealthSince) < memberBake:
			why = "has not baked"
		case i.CatchUp != fsm.CheckPassing && i.Traffic != fsm.CheckPassing:
			why = "has not caught up"
		case inv.w.database.wasCutBefore(i.ID, inv.registeredAt[i.Node]):
			why = "has ended with its machine, which has come back since"
		}

		if why != "" {
			inv.w.violate("set members stop in turn", "%s was stopped at index %d while %s %s: %s", stopped.Group, s.Index(), g.Name, why, stopped.Reason)
		}
	}
}

func (inv *setInvariants) checkApart(s *fsm.State, launched *fsm.Instance) {
	for _, other := range inv.living {
		if other.Node == launched.Node {
			inv.w.violate("set members stay apart", "%s and %s are on %s at index %d", launched.Group, other.Group, other.Node, s.Index())
		}
	}
}

// checkVersion checks that a broken version reaches one member. Others may try it if they cannot run their old release.
func (inv *setInvariants) checkVersion(s *fsm.State, launched *fsm.Instance) {
	t, err := s.TemplateAt(launched.Template, launched.Version)
	if err != nil || t.Args[0] != brokenVersion || !inv.hasServed {
		return
	}

	version, r := t.Args[1], s.LastRollout(launched.Group)
	hasNoChoice := inv.failures[launched.Group] >= 2 || s.AutoRollbackObstacle(launched.Group, r.From) != ""
	switch first := inv.triedBy[version]; {
	case first == launched.Group || hasNoChoice:
	case first == "":
		inv.triedBy[version] = launched.Group
		inv.count(SetStats{BrokenVersions: 1})
	default:
		inv.w.violate("set gives a bad version to one member", "%s launches it at index %d, after %s", launched.Group, s.Index(), first)
	}
}

func (inv *setInvariants) count(more SetStats) {
	inv.w.mu.Lock()
	defer inv.w.mu.Unlock()
	inv.w.stats.Sets.add(more)
}

// stoppedByReconciler lists the instances that the reconciler stops in an entry, with or without its term.
func (inv *invariants) stoppedByReconciler(e *fsm.Entry) (ids []string) {
	for _, c := range e.Commands {
		var stop fsm.StopInstances
		if c.Name == stop.Name() && c.Actor == "reconciler" && inv.decode(c, &stop) {
			ids = append(ids, stop.Instances...)
		}
	}
	return ids
}
