package scaling

import (
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// reserveRuns takes from the nodes what their living runs need.
func (f *Fleet) reserveRuns() {
	for _, r := range f.state.Runs.All() {
		if p := f.named[r.Node]; p != nil && !r.State.Terminal() {
			p.reserve(f.templateOfRun(r))
		}
	}
}

// templateOfRun returns what a run is launched from, or nil.
func (f *Fleet) templateOfRun(r *fsm.Run) *fsm.Template {
	if t := f.template(r.Release.Template, r.Release.Version); t != nil {
		return r.Template(t)
	}
	return nil
}

// planRuns places the runs that users have asked for, and stops runs whose time is over. A group
// that is deleted waits for its runFirst.
func (v *view) planRuns() {
	for _, r := range v.fleet.state.LivingRuns(v.group.Name) {
		cause := ""
		switch {
		case r.State == fsm.RunStopping, r.State == fsm.RunPending && r.First:
		case v.group.Deleting && !r.First:
			cause = "the group was deleted"
		case r.IsScheduled() && r.State.Unclaimed():
			cause = v.awaitScheduledRun(r)
		case r.State == fsm.RunPending && v.runWait() != "" && !v.fleet.state.IsLoadRun(r):
			if !v.wakeAt(r.CreatedAt.Add(runPatience)) {
				cause = fmt.Sprintf("could not start within %s: %s", runPatience, v.runWait())
			}
		case r.State == fsm.RunPending:
			cause = v.placeRun(r)
		case !v.wakeAt(r.PlacedAt.Add(r.Timeout.Std())):
			cause = "timed out after " + r.Timeout.String()
		}
		if cause != "" {
			v.out.Commands = append(v.out.Commands, fsm.StopRun{Group: r.Group, Run: r.ID, Cause: shorten(cause), Term: v.Term})
		}
	}
}

// placeRun gives a run a node, or says why none will take it. A silent node is no reason: it answers soon, or is down.
func (v *view) placeRun(r *fsm.Run) (obstacle string) {
	t := v.fleet.templateOfRun(r)
	if t == nil {
		return r.Release.String() + " was deleted"
	}
	obstacle = v.runObstacle(r, t)
	if obstacle != "" {
		return obstacle
	}

	for name, p := range v.fleet.named {
		p.shunned = slices.Contains(r.FaultyNodes, name)
	}
	best := pick(v.fleet.candidates(v.group, t), r.Group, t, nil)
	if best != nil {
		best.reserve(t)
		v.bindVolumes(best.node.Name)
		v.out.RunNodes = append(v.out.RunNodes, best.node.Name)
		v.out.Commands = append(v.out.Commands, fsm.PlaceRun{Group: r.Group, Run: r.ID, Launch: v.newLaunch(best.node.Name), Term: v.Term})
	} else if len(v.Avoid) == 0 {
		_, obstacle = v.fleet.why(v.group, t)
	}
	return obstacle
}

// awaitStart plans the launches of a group whose rollout waits for a run or for another group.
func (v *view) awaitStart() {
	if v.perNode != nil {
		v.perNode.planWithReserved()
	} else {
		v.fill(&v.old)
		v.retire()
	}
	v.forget()

	var p fsm.RolloutProgress
	switch r := v.awaitedRun; {
	case v.startWait != "":
		p = v.progressBehindGroup()
	case v.fleet.state.MayPlace(r) && v.runWait() == "":
		p = v.progressAt(r, v.placeAwaitedRun())
	default:
		p = v.progressAt(r, "")
	}
	if p != v.rollout.RolloutProgress {
		c := fsm.AdvanceRollout{Group: v.group.Name, Revision: v.rollout.Revision, Term: v.Term, RolloutProgress: p}
		v.out.Commands = append(v.out.Commands, c)
	}
}

// placeAwaitedRun is placeRun with the run's reservation. Waiting for instances to end is no obstacle.
func (v *view) placeAwaitedRun() (obstacle string) {
	v.withReserved(&v.run, func() Placement {
		obstacle = v.placeRun(v.awaitedRun)
		return Placement{Nodes: v.out.RunNodes}
	})
	if v.run.pending() > 0 {
		return ""
	}
	return obstacle
}

// progressAt is the state of a rollout that waits for a run. obstacle says why the run finds no node.
func (v *view) progressAt(r *fsm.Run, obstacle string) fsm.RolloutProgress {
	switch failure := fmt.Sprintf("%s failed: %s", r.Title(), r.Reason); {
	case r.State == fsm.RunUnknown:
		return fsm.RolloutProgress{State: fsm.RolloutPaused, AsksAbout: r.ID, Outcome: fmt.Sprintf("the outcome of %s is unknown: %s", r.Title(), r.Reason)}
	case r.State.Terminal():
		var p fsm.RolloutProgress
		p.State, p.Outcome = v.afterFailure(failure)
		if p.State == fsm.RolloutFailed {
			p.AsksAbout = r.ID
		}
		return p
	case v.rolloutIs(fsm.RolloutPaused):
		return v.rollout.RolloutProgress
	case r.State == fsm.RunPending && v.runWait() != "":
		return fsm.RolloutProgress{State: fsm.RolloutRunning, Waiting: fmt.Sprintf("%s cannot start yet: %s", r.Title(), v.runWait())}
	case obstacle != "":
		return fsm.RolloutProgress{State: fsm.RolloutStalled, Outcome: fmt.Sprintf("%s cannot start: %s", r.Title(), obstacle)}
	}
	return fsm.RolloutProgress{State: fsm.RolloutRunning, Waiting: fmt.Sprintf("%s of %s must finish first", r.Title(), r.Release)}
}
