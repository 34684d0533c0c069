// Package runs has the stages that place a group's runs, stop runs whose time is over, and place volumes that await files.
package runs

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
	"github.com/pacelinehq/paceline/scaling/internal/volumes"
)

const (
	// volumePatience is how long a run waits for the node or the move of its group's volumes.
	volumePatience = 15 * time.Minute
	// deadlineMargin surrounds the deadline of a scheduled run. A run without a node is given up this much earlier,
	// while the obstacle can still be named. Any other is canceled this much later, when a last claim has shown in the state.
	deadlineMargin = time.Second
)

// outcome is the plan for one run: it gets a node, is stopped for a cause, or waits.
type outcome struct {
	node, stopCause string
	wake            time.Time
}

// stopAt stops a run once a deadline has passed, and waits until then.
func stopAt(g *group.Group, deadline time.Time, cause string) outcome {
	if g.Now.Before(deadline) {
		return outcome{wake: deadline}
	}
	return outcome{stopCause: cause}
}

// Plan places and stops a group's runs. It leaves the placement of a runFirst to [PlaceAwaited].
func Plan(g *group.Group) group.Decision {
	d := group.Unchanged(g)
	for _, r := range g.State.LivingRuns(g.Spec.Name) {
		o := planRun(g, r)
		d.WakeAt(o.wake)
		if o.node != "" {
			d.Add(launch(g, r, o.node))
		}
		if o.stopCause != "" {
			d.Propose(fsm.StopRun{Group: r.Group, Run: r.ID, Cause: reason.Shorten(o.stopCause), Term: g.Term})
		}
	}
	return d
}

// planRun decides whether one living run gets a node, is stopped, or waits. A user's run that finds no node is stopped at
// once, so that the user learns why.
func planRun(g *group.Group, r *fsm.Run) outcome {
	switch {
	case r.State == fsm.RunStopping, r.State == fsm.RunPending && r.First: // it is already stopping, or is left to PlaceAwaited
		return outcome{}
	case g.Spec.Deleting && !r.First: // a deleted group waits for its runFirst
		return outcome{stopCause: "the group was deleted"}
	case g.Volumes.MustLeave(r):
		return outcome{stopCause: fmt.Sprintf("stopped for the rollout of %s, which may convert the data on the volumes", g.Spec.Release())}
	case r.IsScheduled() && r.State.Unclaimed():
		return planScheduled(g, r)
	case r.State != fsm.RunPending: // it has a node
		return stopAt(g, r.PlacedAt.Add(r.Timeout.Std()), "timed out after "+r.Timeout.String())
	case g.Volumes.RunWait() != "" && !g.State.IsLoadRun(r):
		return stopAt(g, r.CreatedAt.Add(volumePatience), fmt.Sprintf("could not start within %s: %s", volumePatience, g.Volumes.RunWait()))
	}

	node, obstacle := place(g, r)
	return outcome{node: node, stopCause: obstacle}
}

// planScheduled plans a scheduled run that no node has claimed. Unlike a user's run it waits for a node until its
// deadline, because nobody is there to try again.
func planScheduled(g *group.Group, r *fsm.Run) outcome {
	o := stopAt(g, r.StartBy.Add(deadlineMargin), "no node had started it by its deadline")
	if r.State != fsm.RunPending || !g.Now.Before(r.StartBy) {
		return o
	}

	node, obstacle := place(g, r)
	switch giveUpAt := r.StartBy.Add(-deadlineMargin); {
	case obstacle == "":
		o.node = node
	case g.Now.Before(giveUpAt):
		o.wake = giveUpAt
	default:
		o.stopCause = "no node could start it by its deadline: " + obstacle
	}
	return o
}

// PlaceAwaited places the run that a held rollout waits for, in the capacity that is reserved for it. obstacle says why
// the run cannot start. It is "" if the run only waits for instances to end.
func PlaceAwaited(g *group.Group) (d group.Decision, obstacle string) {
	d = group.Unchanged(g)
	if g.StartWait != "" || !g.State.MayPlace(g.AwaitedRun) || g.Volumes.RunWait() != "" {
		return d, ""
	}

	claim := &g.Ledger.ClaimsOf(g.Spec.Name).Run
	reserved := claim.Cancel() // frees the reserved capacity for this placement
	node, obstacle := place(g, g.AwaitedRun)
	if node != "" {
		return launch(g, g.AwaitedRun, node), ""
	}

	claim.Renew(reserved, nil)
	if claim.Pending() > 0 { // ending instances will free the capacity
		return d, ""
	}
	return d, obstacle
}

// place books a run on a node, or says why no node takes it. While some node does not respond, a lack of capacity is not
// final, so both results may be "".
func place(g *group.Group, r *fsm.Run) (node, obstacle string) {
	t := g.Ledger.TemplateOfRun(r)
	if t == nil {
		return "", r.Release.String() + " was deleted"
	}
	if obstacle = volumeObstacle(g, r, t); obstacle != "" {
		return "", obstacle
	}

	node = book(g, t, func(n *capacity.Node) bool { return slices.Contains(r.FaultyNodes, n.Name) })
	if node == "" && !g.HasSilentNodes() {
		_, obstacle = g.Ledger.WhyNoNode(g.Spec, t)
	}
	return node, obstacle
}

// book takes the capacity for a template from the best node, and binds the group's volumes to that node. It uses a shunned
// node only if no other fits, and returns "" if none does.
func book(g *group.Group, t *fsm.Template, shun capacity.Shun) (node string) {
	best := g.Ledger.Choices(g.Spec, t, shun).Best(g.Spec.Name, t, nil)
	if best == nil {
		return ""
	}
	best.Occupy(t)
	g.Volumes.Bind(best.Name)
	return best.Name
}

// launch returns the decision to start a run on the node on which it was booked.
func launch(g *group.Group, r *fsm.Run, node string) group.Decision {
	d := group.Unchanged(g)
	d.RunNodes = []string{node}
	d.Propose(fsm.PlaceRun{Group: r.Group, Run: r.ID, Launch: g.NewLaunch(node), Term: g.Term})
	return d
}

// volumeObstacle says why the group's volumes keep a run from starting now, or returns "". The run that loads a dump
// does not wait, because all others wait for it.
func volumeObstacle(g *group.Group, r *fsm.Run, t *fsm.Template) string {
	if g.State.IsLoadRun(r) {
		return volumes.RefusalText(g.State.CheckRunMayUseVolumes(r.Group, r.Release))
	}
	return cmp.Or(g.Volumes.RunWait(), g.Volumes.LaunchObstacle(r.Release, t), cronObstacle(g, r))
}

// cronObstacle says why a rollout keeps a cron's run off the group's volumes, or returns "". The run has the last good
// version. Once the instance of that version has stopped, the new one may convert the files, even if it then fails.
// A migration may convert them even earlier.
func cronObstacle(g *group.Group, r *fsm.Run) string {
	if r.Cron == "" || !g.Volumes.Exist() || g.Rollout == nil || g.Rollout.From.SameVersion(g.Rollout.To) {
		return ""
	}
	stillServes := g.Ledger.Instances[r.Group].Any(func(i *fsm.Instance) bool { return i.Serves() && i.Release().SameVersion(r.Release) })
	if stillServes && g.RollbackObstacle() == "" {
		return ""
	}
	return fmt.Sprintf("rollout %d has not ended, and a version other than %s may have converted the data on the volumes", g.Rollout.ID, r.Release)
}

// PlaceVolumes chooses the node of volumes that await the files of a backup, as their first launch would.
func PlaceVolumes(g *group.Group) group.Decision {
	d := group.Unchanged(g)
	set, t := g.Volumes.Set, g.Sources[group.Own].Template
	needsNode := set.AwaitsFiles() && set.Group == g.Spec.Name && set.Node == "" // only the owner places shared volumes
	if !needsNode || t == nil || g.IsSettled {
		return d
	}

	shun := g.Ledger.ShunFailures(g.Sources[group.Own].Launched)
	if node := book(g, t, shun); node != "" {
		d.RunNodes = []string{node}
		d.Propose(fsm.PlaceVolumes{Group: g.Spec.Name, Node: node, Term: g.Term})
	}
	return d
}
