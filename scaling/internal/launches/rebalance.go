package launches

import (
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

const (
	// spreadAfter is how long a node must be back, and no longer slow, before instances move to it.
	spreadAfter = 10 * time.Minute
	// moveAfter is how long an instance must have run before it is moved.
	moveAfter = 5 * time.Minute
	// A moved instance that fails within moveProbation keeps its group's further moves off its node for failedMovePause.
	moveProbation   = time.Hour
	failedMovePause = 24 * time.Hour
)

// Rebalance moves one instance of a quiet group from a crowded zone or node to a node that has been ready for a while. It
// only launches the successor. The successor's row names the moved instance, which a later pass then sorts as leaving. Each
// move makes the group more even, so the moving ends.
func Rebalance(g *group.Group) group.Decision {
	d := group.Unchanged(g)
	if !isQuiet(g) || g.StopsFirst() || g.NumActive() >= g.Spec.MaxSize+g.Surge() {
		return d
	}

	isShunned := g.Ledger.ShunFailures(g.Sources[group.Own].Launched)
	to, crowded := imbalance(g, func(n *capacity.Node) bool {
		isSettled := g.Now.Sub(compare.Later(n.Since, g.Ledger.SlowUntil[n.Name])) >= spreadAfter
		return isSettled && !isShunned(n) && !hasFailedMove(g, n)
	})
	crowded = crowded.Where(func(i *fsm.Instance) bool { return g.Now.Sub(i.LaunchedAt) >= moveAfter })
	if len(crowded) == 0 {
		return d
	}

	i := slices.MinFunc(crowded, g.StopOrder(group.Own))
	to.Occupy(g.Sources[group.Own].Template)
	c := fsm.LaunchInstances{Moves: i.ID, Replaces: true, Cause: "rebalancing: moves an instance from " + i.Node + " to " + to.Name}
	d.Launch(group.Own, capacity.Placement{Nodes: []string{to.Name}}, c)
	return d
}

// isQuiet reports whether a group has exactly its instances, all of them stable, and nothing has failed lately.
func isQuiet(g *group.Group) bool {
	isUnsettled := func(i *fsm.Instance) bool {
		if i.State.Terminal() {
			return instance.HasFailed(i) && g.Now.Sub(i.Since) < capacity.FailurePenalty
		}
		return !i.Serves() || g.State.IsRetained(i) || i.StableAt.After(g.Now)
	}
	canLaunch := g.Sources[group.Own].Template != nil
	isWhole := len(g.Usable[group.Own]) == g.Spec.Desired && g.NumActive() == g.Spec.Desired
	return canLaunch && isWhole && g.Rollout == nil && g.Control == nil && !g.Instances.Any(isUnsettled)
}

// imbalance returns the best accepted node to move an instance to, and the instances that could move there. An instance
// could move if its zone has at least two instances more than the target's zone. Within one zone, the nodes are compared
// instead. Machines of the webhook driver never move.
func imbalance(g *group.Group, accepts func(*capacity.Node) bool) (to *capacity.Node, crowded instance.List) {
	t := g.Sources[group.Own].Template
	if t == nil || t.Driver == fsm.DriverWebhook {
		return nil, nil
	}

	name, zones := g.Spec.Name, g.Ledger.ZoneCounts(g.Spec)
	fullestZone, fullestNode := 0, map[string]int{} // instances in the fullest zone, and on each zone's fullest node
	for _, i := range g.Usable[group.Own] {
		from := g.Ledger.Node(i.Node)
		fullestZone = max(fullestZone, zones[from.Zone])
		fullestNode[from.Zone] = max(fullestNode[from.Zone], from.Counts[name])
	}

	evensOut := func(n *capacity.Node) bool {
		return fullestZone-zones[n.Zone] >= 2 || fullestNode[n.Zone]-n.Counts[name] >= 2
	}
	if !slices.ContainsFunc(g.Ledger.Nodes, evensOut) {
		return nil, nil // the usual case, which saves the search for candidates
	}

	targets := slices.DeleteFunc(g.Ledger.Candidates(g.Spec, t), func(n *capacity.Node) bool { return !evensOut(n) || !accepts(n) })
	to = capacity.Best(targets, name, t, zones)
	if to == nil {
		return nil, nil
	}

	return to, g.Usable[group.Own].Where(func(i *fsm.Instance) bool {
		from := g.Ledger.Node(i.Node)
		lead := zones[from.Zone] - zones[to.Zone]
		if from.Zone == to.Zone {
			lead = from.Counts[name] - to.Counts[name]
		}
		return lead >= 2 && !g.IsProtected(i)
	})
}

func hasFailedMove(g *group.Group, n *capacity.Node) bool {
	return g.Ended.Any(func(i *fsm.Instance) bool { return i.Node == n.Name && IsFailedMove(g, i) })
}

// IsFailedMove reports whether an instance that rebalancing has lately launched failed soon after, by its own fault.
// The group may not work on that node, and each further move there would cost it a working instance.
func IsFailedMove(g *group.Group, i *fsm.Instance) bool {
	if i.Moves == "" || i.Repair > 0 {
		return false
	}

	hasFailed := (instance.HasFailed(i) && !i.NodeFault) || wasRepaired(g, i)
	failedSoon := hasFailed && i.Since.Sub(i.LaunchedAt) < moveProbation
	return failedSoon && !g.IsOutdated(i) && g.Now.Sub(i.Since) < failedMovePause
}

// Concentration says that one node has most of the group's instances although another node could take one, or returns "". If
// a failed move keeps rebalancing off that other node, it says so too.
func Concentration(g *group.Group) string {
	if g.IsUpdating || g.Spec.EveryNode || g.Volumes.Exist() || g.Spec.Deleting {
		return ""
	}

	serving := g.Usable[group.Own].Where(instance.Serves)
	perNode, fullest := map[string]int{}, ""
	for _, i := range serving {
		perNode[i.Node]++
		if perNode[i.Node] > perNode[fullest] {
			fullest = i.Node
		}
	}
	most := perNode[fullest]
	size := max(len(serving), g.Spec.Desired)
	if most < 2 || 2*most <= size {
		return ""
	}

	fact := fmt.Sprintf("%d of its %d instances run on node %s", most, len(serving), fullest)
	if _, movable := imbalance(g, func(n *capacity.Node) bool { return !hasFailedMove(g, n) }); len(movable) > 0 {
		return fact
	}
	if to, movable := imbalance(g, func(n *capacity.Node) bool { return hasFailedMove(g, n) }); len(movable) > 0 {
		return fmt.Sprintf("%s; a move to %s has failed, and is not repeated for a day", fact, to.Name)
	}
	return ""
}
