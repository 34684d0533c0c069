package scaling

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/classify"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/launches"
	"github.com/pacelinehq/paceline/scaling/internal/prune"
	"github.com/pacelinehq/paceline/scaling/internal/rollout"
	"github.com/pacelinehq/paceline/scaling/internal/runs"
	"github.com/pacelinehq/paceline/scaling/internal/stops"
	"github.com/pacelinehq/paceline/scaling/internal/watch"
)

// draft is one group's plan in the making: the sum of the decisions so far. Its methods call the stages in order, and
// have no rules of their own. Each stage reads After, which is the group as the earlier decisions leave it.
type draft struct{ group.Decision }

// newDraft sorts a group's instances, and gives each release its share of the size.
func newDraft(pass *group.Pass, row *fsm.Group) *draft {
	g, classifyWake := classify.Group(pass, row)
	shares, sharesWake := rollout.Divide(g)
	g.Shares = shares

	d := &draft{group.Unchanged(&g)}
	d.WakeAt(classifyWake)
	d.WakeAt(sharesWake)
	return d
}

// planStops ends the group's pass if a restore, a deletion, its rollout or its watch has a command that changes the state.
// Otherwise it stops each side's surplus. It comes before the launches, because at the maximum size and on a full fleet the
// stops make the capacity.
func (d *draft) planStops() {
	g := &d.After
	d.Add(stops.ForMove(g))
	if g.Spec.Set != "" {
		d.Add(stops.ForDrain(g))
	}

	rollBack, wake := g.Volumes.RollBackAbandonedRestore()
	d.WakeAt(wake)
	switch {
	case rollBack != nil:
		d.Propose(rollBack)
		g.IsSettled = true
	case g.Spec.Deleting:
		d.Add(stops.ForDeletion(g))
		g.IsSettled = true
	case g.IsHeld():
		g.Shares = rollout.Hold(g)
	default:
		d.settleBy(rollout.Conclude)
		d.settleBy(watch.Advance)
	}
	if g.IsSettled || g.Spec.EveryNode { // an every-node group chooses its stops and launches together
		return
	}

	d.Add(stops.Trim(g, group.Old))
	d.Add(stops.Trim(g, group.Baseline))
	d.Add(stops.Trim(g, group.Own))
	if !g.IsHeld() {
		d.Add(stops.Spares(g))
	}
}

// settleBy runs a stage whose command, if it has one, ends the group's pass. The next pass plans for the new state.
func (d *draft) settleBy(stage func(*group.Group) group.Progress) {
	if !d.After.IsSettled {
		progress := stage(&d.After)
		d.Record(progress)
		d.After.IsSettled = progress.Command != nil
	}
}

// planLaunches fills the sides in the capacity that is free or reserved for the group, and records the rollout's progress. A
// group that has no other command may repair or move an instance. Last, it forgets ended instances and plans the runs.
func (d *draft) planLaunches() {
	g := &d.After
	switch {
	case g.IsSettled:
	case g.IsHeld():
		d.fillSides()
		d.Propose(prune.Ended(g)...)
		d.awaitStart()
	default:
		d.fillSides()
		d.Record(rollout.Advance(g, d.Placement))
		if len(d.Commands) == 0 {
			d.Add(launches.Repair(g))
		}
		if len(d.Commands) == 0 && !g.Spec.EveryNode {
			d.Add(launches.Rebalance(g))
		}
		d.Propose(prune.Ended(g)...)
	}
	d.Add(runs.PlaceVolumes(g))
	d.Add(runs.Plan(g))
}

// fillSides launches the missing instances, and then stops the leaving instances that are replaced.
func (d *draft) fillSides() {
	switch g := &d.After; {
	case g.Spec.EveryNode:
		d.Add(launches.EveryNode(g))
	case g.IsHeld():
		d.Add(launches.Fill(g, group.Old))
		d.Add(stops.Replaced(g))
	default:
		d.Add(launches.Fill(g, group.Own))
		d.Add(rollout.MakeCapacity(g))
		d.Add(launches.Fill(g, group.Old))
		d.Add(launches.Fill(g, group.Baseline))
		d.Add(stops.Replaced(g))
	}
}

// awaitStart places the run that a held rollout waits for, and then records the wait.
func (d *draft) awaitStart() {
	placed, obstacle := runs.PlaceAwaited(&d.After)
	d.Add(placed)

	progress := rollout.AdvanceHeld(&d.After, obstacle)
	d.WakeAt(progress.Wake)
	if progress.Command != nil {
		d.Propose(progress.Command)
	}
}

// planControl launches the old instance with which a watch compares, or ends the comparison.
func (d *draft) planControl() {
	launch, progress := watch.PlanControl(&d.After, d.Placement)
	d.Add(launch)
	d.Record(progress)
}

// groupPlan returns the finished plan.
func (d *draft) groupPlan() GroupPlan {
	return GroupPlan{
		Group: d.After.Spec.Name, Commands: d.Commands, Wake: d.Wake, Placement: d.Placement,
		Launches: d.After.Launching, Replacements: d.Replacements, Drains: d.Drains, Trial: d.IsTrial,
		Backoff: d.After.Sources[group.Own].Backoff, RunNodes: d.RunNodes, reliesOn: d.ReliesOn,
	}
}
