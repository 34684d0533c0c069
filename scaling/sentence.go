package scaling

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling/internal/budget"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/classify"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
	"github.com/pacelinehq/paceline/scaling/internal/rollout"
)

// clauses are the parts of an explanation's sentence.
type clauses []string

// addIf adds a clause if it applies.
func (c *clauses) addIf(applies bool, format string, args ...any) {
	if applies {
		*c = append(*c, fmt.Sprintf(format, args...))
	}
}

// addCount adds a clause that begins with a number of instances, if there are any.
func (c *clauses) addCount(n int, text string) { c.addIf(n > 0, "%d %s", n, text) }

// sentence puts an explanation into words: the size, the health, the rollout, and then the obstacles.
func (e *GroupExplanation) sentence(g *group.Group) string {
	c := clauses{e.headline(g)}
	for _, r := range g.State.LivingRuns(e.Group) {
		c.addIf(r.First || g.Spec.Deleting, "%s is %s", r.Title(), r.State)
	}
	c.addHealth(e, g)
	c.addRollout(e, g)
	c.addPlacement(g)
	c.addSet(g)

	c.addIf(e.Draining > 0 && !g.Spec.Deleting, "%d draining", e.Draining)
	stopsFirst := budget.WhyStopsFirst(g) + ", a replacement starts once the old instance has terminated"
	c.addIf(budget.AwaitsTermination(g) && g.Volumes.Wait() == "", "%s", cmp.Or(budget.TerminationObstacle(g), stopsFirst))
	c.addIf(e.Protected > 0 && !g.Spec.Deleting, "%d protected from scale-in and rollouts", e.Protected)
	c.addCount(e.Displaced, "displaced by "+e.DisplacedBy)
	c.addIf(e.Unplaced > 0 && e.UnplacedReason != g.Volumes.Wait(), "%d cannot be placed: %s", e.Unplaced, e.UnplacedReason)
	c.addIf(g.Sources[group.Own].Template == nil, "template %s has no version %d", g.Spec.Template, g.Spec.Version)
	if !e.NextLaunchAt.IsZero() {
		c = append(c, e.nextLaunch(g.Now)+" after "+e.failuresInARow())
	}
	return strings.Join(c, "; ")
}

// headline returns the sentence's first clause, which compares the running instances with the desired size.
func (e *GroupExplanation) headline(g *group.Group) string {
	switch {
	case g.Spec.Deleting:
		return fmt.Sprintf("being deleted; %s left", format.Count(e.Active+e.Draining, "instance"))
	case e.Completed > 0 && g.Spec.Desired == 0 && e.Active == 0:
		return "completed"
	case e.Completed > 0:
		return fmt.Sprintf("%d of %d running; %d completed", e.Running, e.Desired, e.Completed)
	case e.Running > e.Desired:
		return fmt.Sprintf("%d running (%d desired)", e.Running, e.Desired)
	}
	return fmt.Sprintf("%d of %d running", e.Running, e.Desired)
}

// nextLaunch says when the back-off allows the next launch, and the next trial launch if that comes first.
func (e *GroupExplanation) nextLaunch(now time.Time) string {
	if !e.NextTrialAt.IsZero() && e.NextTrialAt.Before(e.NextLaunchAt) {
		return fmt.Sprintf("next trial launch in %s, others in %s", timeLeft(now, e.NextTrialAt), timeLeft(now, e.NextLaunchAt))
	}
	return fmt.Sprintf("next launch in %s", timeLeft(now, e.NextLaunchAt))
}

func (e *GroupExplanation) failuresInARow() string {
	return format.Count(e.Failures, "failure") + " in a row: " + reason.OrUnknown(e.LastFailure)
}

// seconds rounds up, so that a wait that is not over never reads "0s".
func seconds(d time.Duration) time.Duration { return (d + time.Second - 1).Truncate(time.Second) }

func timeLeft(now, end time.Time) time.Duration { return seconds(max(0, end.Sub(now))) }

// addHealth describes the instances that are on down nodes, starting or unhealthy.
func (c *clauses) addHealth(e *GroupExplanation, g *group.Group) {
	retained := g.Instances.Where(g.State.IsRetained)
	waiting := retained.Where(func(i *fsm.Instance) bool { return !classify.RestartEnd(g.Facts, i).IsZero() })
	c.addCount(e.OnDownNodes-len(retained), "may still be running on a node that is down")
	if len(waiting) > 0 {
		left := timeLeft(g.Now, classify.RestartEnd(g.Facts, waiting[0]))
		c.addCount(len(waiting), fmt.Sprintf("still serving on a node that restarts, to be replaced in %s unless it returns", left))
	}
	c.addCount(len(retained)-len(waiting), "still serving on a node that is down, until a replacement is healthy")

	c.addCount(e.Active-e.Running-e.OnDownNodes, "starting")
	c.addCount(e.Running-e.Healthy-e.Unhealthy, "not healthy yet")
	c.addCount(e.Unhealthy, "unhealthy")
	c.addCount(e.Suspect, "of them not replaced because they pass health checks from another node")
	c.addIf(g.IsMassFailure && !g.Spec.Deleting, "most instances fail together, so they are replaced slowly")
}

// addRollout describes the rollout or the watch, and what it waits for.
func (c *clauses) addRollout(e *GroupExplanation, g *group.Group) {
	isInStep := rollout.StepShare(g) > 0
	isBaking := g.Usable[group.Own].Serving() > g.NumBaked()
	isPaused, _ := rollout.PausesForHarm(g)
	beneath := g.Outages[g.Spec.Name]
	isInOutage := beneath.FailsOld || !beneath.LinkDownSince.IsZero()
	bake := g.BakeTime().String()
	if rollout.MayOverlap(g) {
		bake = "up to " + bake
	}

	c.addIf(e.Outdated > 0 && !g.Spec.Deleting, "%d to be replaced by %s v%d", e.Outdated, g.Spec.Template, g.Spec.Version)
	c.addIf(isInStep, "the new version gets %d%% of the traffic", g.Traffic.Share)
	c.addIf(e.Outdated > 0 && isBaking && !isInStep, "the next one stops once its replacement has been healthy for %s", bake)
	c.addIf(isPaused && isInOutage && e.Outdated > 0, "replacement waits, because %s", beneath.Cause)
	c.addIf(isPaused && !isInOutage, "replacement waits briefly, because the new version seems to do worse")
	c.addIf(g.Control != nil, "1 more instance of the old version runs for a comparison")
	c.addIf(rollout.OldIsIll(g), rollout.IllAsWell)
	if g.IsUpdating && e.Failures > 0 && e.NextLaunchAt.IsZero() {
		*c = append(*c, e.failuresInARow())
	}
}

// addPlacement says what ties the group to a node, or which instances have to leave their node.
func (c *clauses) addPlacement(g *group.Group) {
	switch {
	case g.Volumes.DumpWait() != "":
		*c = append(*c, g.Volumes.DumpWait())
	case g.Volumes.Exist():
		c.addVolumes(g)
	case g.Spec.Deleting:
	case g.Spec.EveryNode:
		drained := g.Surplus.Count(g.IsOnDrainingNode)
		c.addCount(drained, "to be stopped last on a drained node")
		c.addCount(len(g.Surplus)-drained, "to be stopped, to leave one on each eligible node")
		c.addIf(len(g.Slots) == 0, "%s", capacity.NoEligibleNode(g.Spec))
	default:
		healthy := g.Leaving.Where(func(i *fsm.Instance) bool { return !instance.IsSick(i) && !g.State.IsOnDownNode(i) })
		onReadyNodes := healthy.Where(func(i *fsm.Instance) bool { return g.Ledger.IsReady(i.Node) })
		misplaced := onReadyNodes.Where(g.IsMisplaced)
		c.addCount(len(healthy)-len(onReadyNodes), "to be moved off their node")
		c.addCount(len(misplaced)-misplaced.Count(g.IsExposed), "to be moved to a node that has the group's node labels")
		c.addCount(misplaced.Count(g.IsExposed), "on a public address, to be moved to a node with a private one")
	}
}

// addSet says what a member waits for in its set, and how one that a drain has stopped can run again.
func (c *clauses) addSet(g *group.Group) {
	if g.Spec.Set == "" || g.Spec.Desired == 0 {
		return
	}

	wait := g.State.MemberWait(g.Spec, g.Now)
	c.addIf(wait != "", "it waits for its turn: %s", wait)
	if n := g.Volumes.Node(); n != nil && n.State == fsm.NodeStateDraining && g.NumActive() == 0 {
		*c = append(*c, g.State.DrainedMemberHint(g.Spec, n.Name))
	}
}

// addVolumes says what a group with volumes waits for, and why its instance stays although it would otherwise be replaced.
func (c *clauses) addVolumes(g *group.Group) {
	n, set := g.Volumes.Node(), g.Volumes.Set
	if n == nil {
		c.addIf(g.Volumes.SharingWait() != "", "%s", g.Volumes.SharingWait())
		return
	}
	if wait := g.Volumes.RunWait(); wait != "" {
		*c = append(*c, wait)
		return
	}

	if flaw := flawOf(n.Node, g.Spec); flaw != "" && !g.Spec.Deleting && set.Move == nil {
		remedy := fmt.Sprintf("paceline volume move %s NODE", set.Title(set.Attached()[0].Name))
		*c = append(*c, fmt.Sprintf("its volumes keep it on node %s, which %s; to move them: %s", n.Name, flaw, remedy))
	}

	switch sick := g.Usable[group.Own].Where(g.IsConfirmedSick); {
	case g.SuccessorObstacle != "":
		*c = append(*c, "the old instance stays, because the new one could not start: "+g.SuccessorObstacle)
	case rollout.AwaitsFetch(g):
		*c = append(*c, rollout.FetchText(g))
	case len(sick) > 0:
		end := classify.RecoveryEnd(g.Facts, sick[0])
		c.addIf(!end.IsZero(), "it has volumes and may only be slow, so it gets %s more to recover", timeLeft(g.Now, end))
		c.addIf(end.IsZero(), "it is not replaced, because no instance could start: %s", g.Volumes.RestartObstacle(g.Instances))
	}
}

// flawOf says why a group without volumes would leave a node, or returns "".
func flawOf(n *fsm.Node, g *fsm.Group) string {
	switch {
	case n.State == fsm.NodeStateDraining:
		return "is draining"
	case g.IsExposedOn(n):
		return "gives it a public address"
	case !g.Selects(n):
		return "lacks the group's zone or node labels"
	}
	return ""
}
