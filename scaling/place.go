package scaling

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/deploy/permit"
)

// Placement is the outcome of [Place].
type Placement struct {
	// Nodes has one node name for each instance that was placed, in order.
	Nodes []string
	// Unplaced instances found no node; Causes say why, and Reason says it in
	// a sentence.
	Unplaced int
	Causes   []Cause
	Reason   string
}

// Cause is one obstacle to a placement and the nodes that it rules out.
type Cause struct {
	// Obstacle is said of each of the nodes: "does not have 0.5 cores free".
	Obstacle string
	Nodes    []string
}

// Place chooses nodes for new instances of a group, and reserves them in the
// fleet. It spreads over zones first and then over nodes: fewest active
// instances of the group, then a disk that is not low, then most free resources, then fewest
// instances of any group, then name. The same fleet always gives the same placement.
func Place(f *Fleet, g *fsm.Group, t *fsm.Template, count int) Placement {
	var out Placement
	candidates := f.candidates(g, t)
	zones := f.zoneCounts(g)
	for range count {
		best := pick(candidates, g.Name, t, zones)
		if best == nil {
			break
		}
		best.reserve(t)
		best.counts[g.Name]++
		zones[best.node.Zone]++
		f.zones[groupZone{g.Name, best.node.Zone}]++
		out.Nodes = append(out.Nodes, best.node.Name)
	}
	if out.Unplaced = count - len(out.Nodes); out.Unplaced > 0 {
		out.Causes, out.Reason = f.why(g, t)
	}
	return out
}

// zoneCounts counts a group's instances in each of its zones.
func (f *Fleet) zoneCounts(g *fsm.Group) map[string]int {
	zones := map[string]int{}
	for _, p := range f.nodes {
		if g.Allows(p.node) {
			zones[p.node.Zone] = f.zones[groupZone{g.Name, p.node.Zone}]
		}
	}
	return zones
}

// candidates are the nodes that may run the template at all, full or not.
func (f *Fleet) candidates(g *fsm.Group, t *fsm.Template) []*place {
	var list []*place
	for _, p := range f.nodes {
		if f.allows(g, p) && p.barred(g, t) == "" {
			list = append(list, p)
		}
	}

	// If the flags of all refuse it, a launch fails at once with the node's own message, which beats waiting.
	refuses := func(p *place) bool {
		_, refuses := permit.Refuses(p.node, t)
		return refuses
	}
	if slices.ContainsFunc(list, func(p *place) bool { return !refuses(p) }) {
		return slices.DeleteFunc(list, refuses)
	}
	return list
}

// barred says what keeps a node from running the template for a group at all, or "".
func (p *place) barred(g *fsm.Group, t *fsm.Template) string {
	switch {
	case !p.state.AcceptsLaunches(p.node, g.Name):
		return "is " + string(p.node.State)
	case p.avoid != "":
		return p.avoid
	case p.isBeingRemoved && len(t.Volumes) > 0:
		return "is being removed"
	case p.isInPool && len(t.Volumes) > 0 && len(g.NodeLabels) == 0 && p.state.VolumeNode(g.Name) != p.node.Name:
		return "is in a pool (new volumes go there only with --node-label)"
	case g.IsExposedOn(p.node):
		return "does not have a private instance address or --allow-public-instances"
	case g.IsPrivate() && p.node.PrivateInstances == nil:
		return "is not yet known to have a private instance address"
	case !slices.Contains(p.node.Drivers, t.Driver):
		return fmt.Sprintf("does not have the %s driver", t.Driver)
	case p.node.RefusesRoot(t):
		return "does not allow root in containers (--trust-deployers or --docker-allow-root)"
	}
	if c, has := p.node.LaunchObstacle(t.Driver); has {
		return conditionText(c)
	}
	return cmp.Or(p.state.ArtifactObstacle(p.node, t), p.sharingObstacle(g, t))
}

// conditionText describes a condition that prevents launches, as an obstacle of a [Cause].
func conditionText(c fsm.NodeCondition) string {
	switch c.Type {
	case fsm.ConditionDiskFull:
		return "is out of disk space"
	case fsm.ConditionDiskStalled:
		return "does not have a working disk"
	case fsm.ConditionResourcesExhausted:
		return "is out of file descriptors, memory or processes"
	case fsm.ConditionDriverDown:
		return fmt.Sprintf("does not have a working %s driver", c.Subject)
	}
	return "does not apply the Raft log"
}

// full says what the node lacks at present for one instance, or "".
func (p *place) full(t *fsm.Template) string {
	need := t.Resources
	switch {
	case t.Driver == fsm.DriverWebhook: // a machine uses none of the node's room
	case milli(need.CPU) > 0 && p.cpu < milli(need.CPU):
		return fmt.Sprintf("does not have %s free", coresText(need.CPU))
	case need.MemoryMiB > 0 && p.memory < need.MemoryMiB:
		return fmt.Sprintf("does not have %d MiB of memory free", need.MemoryMiB)
	case fixedPort(t) != 0 && p.ports[fixedPort(t)]:
		return fmt.Sprintf("does not have port %d free", fixedPort(t))
	}
	return ""
}

func pick(candidates []*place, group string, t *fsm.Template, zones map[string]int) *place {
	var best *place
	n := needOf(t)
	for _, p := range candidates {
		if p.fitsNow(n) && (best == nil || p.before(best, group, zones) < 0) {
			best = p
		}
	}
	return best
}

// before orders two nodes: the better choice for the group's next instance
// comes first.
func (p *place) before(o *place, group string, zones map[string]int) int {
	if c := falseFirst(p.shunned, o.shunned); c != 0 {
		return c
	}
	if c := cmp.Compare(zones[p.node.Zone], zones[o.node.Zone]); c != 0 {
		return c
	}
	if c := cmp.Compare(p.counts[group], o.counts[group]); c != 0 {
		return c
	}
	if c := falseFirst(p.diskLow, o.diskLow); c != 0 {
		return c
	}
	if c := cmp.Compare(o.freeShare(), p.freeShare()); c != 0 {
		return c
	}
	if c := cmp.Compare(p.living, o.living); c != 0 {
		return c
	}
	return cmp.Compare(p.node.Name, o.node.Name)
}

// why collects, over all nodes that the group selects, what stands in the way of
// one more instance.
func (f *Fleet) why(g *fsm.Group, t *fsm.Template) ([]Cause, string) {
	var causes []Cause
	nodes := 0
	for _, p := range f.nodes {
		if !f.allows(g, p) {
			continue
		}
		nodes++
		refusal, _ := permit.Refuses(p.node, t)
		causes = withCause(causes, cmp.Or(p.barred(g, t), refusal.Reason, p.full(t)), p.node.Name)
	}

	if f.volumeNodes[g.Name] != "" && nodes > 0 {
		return causes, shorten(volumeNodeText(f.volumeNodes[g.Name], causes[0].Obstacle))
	}
	return causes, shorten(placementReason(causes, g, nodes))
}

// withCause adds a node to the cause that has an obstacle.
func withCause(causes []Cause, obstacle, node string) []Cause {
	k := slices.IndexFunc(causes, func(c Cause) bool { return c.Obstacle == obstacle })
	if k < 0 {
		return append(causes, Cause{Obstacle: obstacle, Nodes: []string{node}})
	}

	causes[k].Nodes = append(causes[k].Nodes, node)
	return causes
}

// placementReason is one sentence: short when every node lacks the same.
func placementReason(causes []Cause, g *fsm.Group, nodes int) string {
	where := whereText(g)
	if nodes == 0 {
		return "there are no nodes" + where
	}
	if lacks, ok := strings.CutPrefix(causes[0].Obstacle, "does not have "); ok && len(causes) == 1 {
		return fmt.Sprintf("no node%s has %s", where, lacks)
	}
	return fmt.Sprintf("no node%s can run it: %s", where, causesText(causes))
}

// causesText names the nodes of each obstacle.
func causesText(causes []Cause) string {
	parts := make([]string, len(causes))
	for k, c := range causes {
		parts[k] = listed(c.Nodes) + " " + c.Obstacle
		if len(c.Nodes) > 1 {
			parts[k] = listed(c.Nodes) + " " + pluralVerb(c.Obstacle)
		}
	}
	return strings.Join(parts, "; ")
}

// pluralVerb turns "is draining" into "are draining".
func pluralVerb(obstacle string) string {
	if rest, ok := strings.CutPrefix(obstacle, "is "); ok {
		return "are " + rest
	}
	if rest, ok := strings.CutPrefix(obstacle, "does "); ok {
		return "do " + rest
	}
	return obstacle
}

// whereText describes the nodes that a group allows, as in " in zone a with label disk=ssd".
func whereText(g *fsm.Group) string {
	where := zonesText(g.Zones)
	switch len(g.NodeLabels) {
	case 0:
		return where
	case 1:
		return where + " with label " + g.NodeSelector()[0]
	}
	return where + " with labels " + listed(g.NodeSelector())
}

func zonesText(zones []string) string {
	switch len(zones) {
	case 0:
		return ""
	case 1:
		return " in zone " + zones[0]
	}
	return " in zones " + listed(zones)
}

func coresText(cpu float64) string {
	if cpu == 1 {
		return "1 core"
	}
	return fmt.Sprintf("%.4g cores", cpu)
}
