package capacity

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/slow"
)

// Placement is the nodes that were chosen for new instances.
type Placement struct {
	// Nodes has one node name for each instance that was placed, in order.
	Nodes []string
	// Unplaced instances found no node. Causes list the obstacles, and Reason has them in one sentence.
	Unplaced int
	Causes   []Cause
	Reason   string
}

// Shun reports whether a placement should use a node only if the instance fits on no other.
type Shun func(*Node) bool

// ShunNone is the [Shun] of a placement that may use all nodes alike.
func ShunNone(*Node) bool { return false }

// preferred returns the candidates that are not shunned.
func (s Shun) preferred(candidates []*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(candidates), s)
}

// Choices are lists of nodes, in the order in which a placement tries them.
type Choices [3][]*Node

// Choices returns the nodes that may run a template for a group. Slow nodes come after the others, unless the group is
// overloaded, and shunned ones last.
func (l *Ledger) Choices(g *fsm.Group, t *fsm.Template, shun Shun) Choices {
	candidates := l.Candidates(g, t)
	preferred := shun.preferred(candidates)
	if len(l.SlowUntil) == 0 || slow.IsOverloaded(l.State, g.Name, l.Now) {
		return Choices{preferred, candidates}
	}

	isSlow := Shun(func(n *Node) bool { return l.Now.Before(l.SlowUntil[n.Name]) })
	return Choices{isSlow.preferred(preferred), preferred, candidates}
}

// Best is [Best] for the first list that has a node on which the instance fits.
func (c Choices) Best(group string, t *fsm.Template, zones map[string]int) *Node {
	for _, nodes := range c {
		if best := Best(nodes, group, t, zones); best != nil {
			return best
		}
	}
	return nil
}

// Place chooses nodes for new instances of a group, and books the instances on them.
func (l *Ledger) Place(g *fsm.Group, t *fsm.Template, count int, shun Shun) Placement {
	var p Placement
	choices := l.Choices(g, t, shun)
	zones := l.ZoneCounts(g)
	for range count {
		best := choices.Best(g.Name, t, zones)
		if best == nil {
			break
		}
		best.Occupy(t)
		best.Counts[g.Name]++
		zones[best.Zone]++
		l.AddToZone(g.Name, best.Zone, 1)
		p.Nodes = append(p.Nodes, best.Name)
	}

	p.Unplaced = count - len(p.Nodes)
	if p.Unplaced > 0 {
		p.Causes, p.Reason = l.WhyNoNode(g, t)
	}
	return p
}

// Best returns the node on which a group's next instance or run should start, or nil if it fits on no candidate. zones
// counts the group's instances by zone; nil ignores zones.
func Best(candidates []*Node, group string, t *fsm.Template, zones map[string]int) (best *Node) {
	need := NeedOf(t)
	for _, n := range candidates {
		if n.Fits(need) && (best == nil || compareNodes(n, best, group, zones) < 0) {
			best = n
		}
	}
	return best
}

// compareNodes puts the better node for a group's next instance first. It avoids [cmp.Or], which evaluates every criterion.
func compareNodes(a, b *Node, group string, zones map[string]int) int {
	if c := cmp.Compare(zones[a.Zone], zones[b.Zone]); c != 0 {
		return c
	}
	if c := cmp.Compare(a.Counts[group], b.Counts[group]); c != 0 {
		return c
	}
	if c := compare.FalseFirst(a.isDiskLow, b.isDiskLow); c != 0 {
		return c
	}
	if c := cmp.Compare(b.FreeShare(), a.FreeShare()); c != 0 {
		return c
	}
	if c := cmp.Compare(a.living, b.living); c != 0 {
		return c
	}
	return cmp.Compare(a.Name, b.Name)
}

// ZoneCounts counts a group's instances in each of its zones. The other members of its set count too.
func (l *Ledger) ZoneCounts(g *fsm.Group) map[string]int {
	zones := map[string]int{}
	for _, n := range l.Nodes {
		if g.Allows(n.Node) {
			zones[n.Zone] = l.zones[groupZone{g.Name, n.Zone}]
		}
	}
	if g.Set == "" {
		return zones
	}

	for _, n := range l.Nodes {
		if _, isAllowed := zones[n.Zone]; isAllowed && l.memberOn(g, n.Name) != "" {
			zones[n.Zone]++
		}
	}
	return zones
}

// Allows reports whether a group selects a node. A group whose volumes have a node can use only that one.
func (l *Ledger) Allows(g *fsm.Group, n *Node) bool {
	if home := l.VolumeNodes[g.Name]; home != "" {
		return n.Name == home
	}
	return g.Selects(n.Node)
}

// Candidates returns the nodes that may run a template for a group, whether or not they are full.
func (l *Ledger) Candidates(g *fsm.Group, t *fsm.Template) []*Node {
	list := make([]*Node, 0, len(l.Nodes))
	for _, n := range l.Nodes {
		if l.Allows(g, n) && l.Barred(n, g, t) == "" {
			list = append(list, n)
		}
	}

	// Drop the nodes whose flags refuse the template. If all refuse it, keep them, so that the launch fails at once with a
	// node's own message.
	refuses := func(n *Node) bool {
		_, refuses := permit.Refuses(n.Node, t)
		return refuses
	}
	if slices.ContainsFunc(list, func(n *Node) bool { return !refuses(n) }) {
		return slices.DeleteFunc(list, refuses)
	}
	return list
}

// Barred says why a node may not run a template for a group even if it has the capacity, or returns "".
func (l *Ledger) Barred(n *Node, g *fsm.Group, t *fsm.Template) string {
	switch {
	case !l.State.AcceptsLaunches(n.Node, g.Name):
		return "is " + string(n.State)
	case g.Set != "" && l.memberOn(g, n.Name) != "":
		return "is taken by another member of set " + g.Set
	case n.avoid != "":
		return n.avoid
	case n.isBeingRemoved && len(t.Volumes) > 0:
		return "is being removed"
	case n.IsInPool && len(t.Volumes) > 0 && len(g.NodeLabels) == 0 && l.State.VolumeNode(g.Name) != n.Name:
		return "is in a pool (new volumes go there only with --node-label)"
	case g.IsExposedOn(n.Node) || permit.IsPublic(n.Node, t):
		return "does not have a private instance address or --allow-public-instances"
	case g.IsPrivate() && n.PrivateInstances == nil:
		return "is not yet known to have a private instance address"
	case !slices.Contains(n.Drivers, t.Driver):
		return fmt.Sprintf("does not have the %s driver", t.Driver)
	case n.RefusesRoot(t):
		return "does not allow root in containers (--trust-deployers or --docker-allow-root)"
	}
	if c, has := n.LaunchObstacle(t.Driver); has {
		return ConditionText(c)
	}
	return cmp.Or(l.State.ArtifactObstacle(n.Node, t), l.sharingObstacle(n, g, t))
}

// sharingObstacle says why a node must not get a group's first placement, or returns "". That placement also chooses
// the node of all groups that share the volumes, so the node must be able to run them too.
func (l *Ledger) sharingObstacle(n *Node, g *fsm.Group, t *fsm.Template) string {
	if len(t.Volumes) == 0 || l.State.VolumeNode(g.Name) != "" {
		return ""
	}

	var together fsm.Resources                  // for one instance of each group
	others := l.State.SharingGroups(g.Name)[1:] // the first is the group itself
	for _, name := range others {
		other, exists := l.State.Groups.Get(name)
		if !exists || other.Deleting {
			continue
		}
		_, isRefused := permit.RefusesGroup(l.State, n.Node, name)
		if isRefused || l.State.RunObstacle(other, other.Release(), n.Node) != "" {
			return "cannot run group " + name + ", which shares its volumes"
		}

		if theirs := l.Template(other.Release()); theirs != nil && other.Desired > 0 {
			together.CPU += theirs.Resources.CPU
			together.MemoryMiB += theirs.Resources.MemoryMiB
		}
	}

	together.CPU += t.Resources.CPU
	together.MemoryMiB += t.Resources.MemoryMiB
	lacks := n.freeAtStart.Lacks(&fsm.Template{Resources: together}) // the others' reservations must not count twice
	if len(others) > 0 && lacks != "" {
		return lacks + " for all groups that share its volumes"
	}
	return ""
}
