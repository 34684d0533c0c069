package capacity

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
)

// Cause is one obstacle to a placement and the nodes that it rules out.
type Cause struct {
	// Obstacle follows the name of each node: "does not have 0.5 cores free".
	Obstacle string
	Nodes    []string
}

// WhyNoNode returns the obstacle to one more instance on each node that the group selects, and a sentence about them.
func (l *Ledger) WhyNoNode(g *fsm.Group, t *fsm.Template) (causes []Cause, sentence string) {
	for _, n := range l.Nodes {
		if l.Allows(g, n) {
			refusal, _ := permit.Refuses(n.Node, t)
			causes = WithCause(causes, cmp.Or(l.Barred(n, g, t), refusal.Reason, n.Lacks(t)), n.Name)
		}
	}
	return causes, reason.Shorten(l.noNodeText(g, causes))
}

// noNodeText sums up the causes of a failed placement. It names no node if all lack the same thing.
func (l *Ledger) noNodeText(g *fsm.Group, causes []Cause) string {
	if len(causes) == 0 {
		return "there are no nodes" + whereText(g)
	}
	if home := l.VolumeNodes[g.Name]; home != "" {
		return VolumeNodeText(home, causes[0].Obstacle)
	}
	if lacks, ok := strings.CutPrefix(causes[0].Obstacle, "does not have "); ok && len(causes) == 1 {
		return fmt.Sprintf("no node%s has %s", whereText(g), lacks)
	}
	return fmt.Sprintf("no node%s can run it: %s", whereText(g), CausesText(causes))
}

// WithCause adds a node to the cause that has this obstacle, or adds a new cause.
func WithCause(causes []Cause, obstacle, node string) []Cause {
	k := slices.IndexFunc(causes, func(c Cause) bool { return c.Obstacle == obstacle })
	if k < 0 {
		return append(causes, Cause{Obstacle: obstacle, Nodes: []string{node}})
	}

	causes[k].Nodes = append(causes[k].Nodes, node)
	return causes
}

// CausesText names the nodes of each obstacle, as in "n1, n2 are draining; n3 is down".
func CausesText(causes []Cause) string {
	parts := make([]string, len(causes))
	for k, c := range causes {
		if len(c.Nodes) > 1 {
			c.Obstacle = pluralVerb(c.Obstacle)
		}
		parts[k] = reason.List(c.Nodes) + " " + c.Obstacle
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

// ConditionText describes a node condition that prevents launches, as the obstacle of a [Cause].
func ConditionText(c fsm.NodeCondition) string {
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

// VolumeNodeText says that an obstacle keeps a group from running on the node of its volumes.
func VolumeNodeText(node, obstacle string) string {
	return fmt.Sprintf("its volumes are on node %s, which %s", node, obstacle)
}

// NoEligibleNode says why an every-node group has size 0.
func NoEligibleNode(g *fsm.Group) string {
	text := fmt.Sprintf("there is no ready node%s that can run it", whereText(g))
	if g.IsPrivate() {
		text += " and has a private instance address"
	}
	return reason.Shorten(text)
}

// whereText describes the nodes that a group selects, as in " in zone a with label disk=ssd".
func whereText(g *fsm.Group) string {
	return clause(" in zone", g.Zones) + clause(" with label", g.NodeSelector())
}

// clause puts a noun, in the singular or the plural, before a list of names. It returns "" for no names.
func clause(noun string, names []string) string {
	switch len(names) {
	case 0:
		return ""
	case 1:
		return noun + " " + names[0]
	}
	return noun + "s " + reason.List(names)
}
