package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// usualTurn is how long a member of a set may wait for the others before that is reported.
const usualTurn = 10 * time.Minute

// memberDrained reports a member of a set that does not run because a node is drained. The set then cannot lose another.
func memberDrained(d *diagnosis) {
	for _, g := range d.groups {
		if g.Set == "" || g.Desired == 0 || g.active > 0 || g.isBlocked {
			continue
		}

		if n := d.drainedHome(g); n != nil {
			g.isBlocked = true
			d.report(g.Name, time.Time{}, d.State.DrainedMemberHint(g.Group, n.Name), "member %s of set %s is stopped while node %s is drained", g.Name, g.Set, n.Name)
		}
	}
}

// drainedHome returns the draining node that a member waits for, or nil: the node of its volumes, or else one that could run
// it while no ready node can.
func (d *diagnosis) drainedHome(g *group) *fsm.Node {
	home := d.State.VolumeNode(g.Name)
	if home == "" && d.State.FreeNodeFor(g.Group) != "" {
		return nil
	}

	for name, n := range d.State.Nodes.All() {
		isHome := name == home || (home == "" && d.State.RunObstacle(g.Group, g.Release(), n) == "")
		if n.State == fsm.NodeStateDraining && isHome {
			return n
		}
	}
	return nil
}

// setWaiting reports a member whose update, drain or move has long waited for another member. Such a wait has no deadline.
func setWaiting(d *diagnosis) {
	for _, g := range d.groups {
		wait := d.State.MemberWait(g.Group, d.Now)
		if wait == "" {
			continue
		}

		since, hasLasted := d.lasted(awaitingTurn, g.Name, usualTurn)
		if !hasLasted {
			continue
		}

		hint := "repair that member, or roll its version back"
		if k := slices.IndexFunc(g.instances, func(i *fsm.Instance) bool { return i.State.Active() }); k >= 0 {
			hint += "; to go on although two members may then be down: paceline instance stop " + g.instances[k].ID
		}
		d.report(g.Name, since, hint, "group %s waits for its turn: %s", g.Name, wait)
	}
}

// goneNodeHint names the remedy for a volume whose node will not return.
func (d *diagnosis) goneNodeHint(title string) string {
	if hint := d.State.ReplaceMemberHint(title); hint != "" {
		return "if the machine is gone for good, " + hint
	}
	return fsm.GoneNodeHint(title)
}

// freeNodeHint is the remedy for a member of a set that no node can take; "" for other groups.
func (d *diagnosis) freeNodeHint(g *group) string {
	needsNode := g.Set != "" && g.active == 0 && d.State.VolumeNode(g.Name) == ""
	if !needsNode || d.State.FreeNodeFor(g.Group) != "" {
		return ""
	}
	return fmt.Sprintf("add a node that can run it, because each member of set %s needs a node of its own", g.Set)
}
