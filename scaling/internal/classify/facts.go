package classify

import (
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/internal/backoff"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/volumes"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// linkPatience is how long a runFirst waits for linked groups. Then it runs anyway: it may not need them, or they may
// need it to become healthy.
const linkPatience = 5 * time.Minute

// noFinding is shared by all groups on which the proxies have not reported.
var noFinding canary.Finding

// readFacts reads a group's facts from the state. The order matters, because later fields are derived from earlier ones.
func readFacts(pass *group.Pass, row *fsm.Group) (f *group.Facts, wake time.Time) {
	s, spec := pass.State, withoutCompleted(withStrategy(pass.State, row))
	f = &group.Facts{
		Pass: pass, Spec: spec, Completed: row.NumCompleted(), Volumes: volumes.Of(pass.Ledger, spec),
		Rollout: s.ActiveRollout(row.Name), Traffic: s.TrafficSplit(row.Name), AwaitedRun: s.AwaitedRun(row.Name),
	}
	f.Instances, f.Control = withoutControl(pass.Ledger.Instances[row.Name])

	f.StartWait, wake = startWait(f)
	f.Protections = protections(f)
	f.Finding = finding(f)
	f.ShardTrial = shardtrial.Of(s, row.Name)
	f.NeedsTrafficCheck, f.TrafficCheckEnd = needsTrafficCheck(f)
	f.IsMassFailure = failsTogether(f)
	f.Previous = previousRelease(f)
	f.IsUpdating = !f.Previous.IsZero() || f.Instances.Any(func(i *fsm.Instance) bool { return i.State.Active() && f.IsOutdated(i) })

	f.Sources[group.Own] = sourceOf(f, spec.Release())
	needsOld := f.IsTrying() || f.StartWait != "" || f.Sources[group.Own].Backoff.Failures > 0 // in a rollback, the old side is the last resort
	wouldRepeat := f.Completed > 0 || row.Completed.Release == f.Previous                      // an old instance would redo work that is done
	if !f.Previous.IsZero() && needsOld && !wouldRepeat && f.RollbackObstacle() == "" {
		f.Sources[group.Old] = sourceOf(f, f.Previous)
		f.Sources[group.Baseline] = f.Sources[group.Old]
	}
	return f, wake
}

// withStrategy returns a group whose Update has the defaults of its placement, its set and its volumes.
func withStrategy(s *fsm.State, g *fsm.Group) *fsm.Group {
	if !g.EveryNode && g.Set == "" && !s.NeedsVolumes(g) {
		return g
	}

	resolved := *g
	resolved.Update = s.StrategyOf(g)
	return &resolved
}

// withoutCompleted returns a group whose sizes leave out the instances that have completed, so that no stage replaces
// them. Its count is 0, or they would be subtracted twice.
func withoutCompleted(g *fsm.Group) *fsm.Group {
	if g.NumCompleted() == 0 {
		return g
	}

	rest := *g
	rest.Desired = g.Wanted()
	rest.MinSize = min(g.MinSize, rest.Desired)
	rest.Completed.Count = 0
	return &rest
}

// withoutControl separates a watch's active control, which may be nil, from the group's other instances.
func withoutControl(all instance.List) (others instance.List, control *fsm.Instance) {
	k := slices.IndexFunc(all, func(i *fsm.Instance) bool { return i.IsControl() && i.State.Active() })
	if k < 0 {
		return all, nil
	}
	return slices.Concat(all[:k], all[k+1:]), all[k]
}

// protections returns the protection of each active instance that has one, including a watch's control.
func protections(f *group.Facts) (found map[*fsm.Instance]group.Protection) {
	for _, i := range f.Ledger.Instances[f.Spec.Name] {
		p, isProtected := protectionOf(f, i)
		if !isProtected || !i.State.Active() {
			continue
		}
		if found == nil {
			found = map[*fsm.Instance]group.Protection{}
		}
		found[i] = p
	}
	return found
}

// startWait says which other group the rollout waits for before its runFirst or its first launch, or returns "". The wait
// for a group that must start first has no limit, nor has that for another member of its set. A runFirst also waits for the
// linked groups, but only for linkPatience.
func startWait(f *group.Facts) (wait string, wake time.Time) {
	run := f.AwaitedRun
	if run != nil && run.State != fsm.RunPending { // the run has a node, so the wait is over
		return "", time.Time{}
	}

	wait = f.State.AwaitedGroup(f.Spec)
	if wait == "" {
		wait, wake = f.State.UpdateWait(f.Spec, f.Now)
	}
	if wait != "" || run == nil {
		return wait, wake
	}

	wait, deadline := f.State.AwaitedLink(f.Spec), run.CreatedAt.Add(linkPatience)
	if wait == "" || !f.Now.Before(deadline) {
		return "", time.Time{}
	}
	return fmt.Sprintf("%s (it starts anyway after %s)", wait, linkPatience), deadline
}

// needsTrafficCheck reports whether the rollout waits for the traffic checks of its new instances, and until when. If several
// instances got traffic at its start, it waits while an old one is left, even one that fails for now. Otherwise it waits
// while an old instance gets traffic. If only one does, that may be a primary which holds the lock for which the new ones
// wait, so the wait ends a deadline after the launch of the oldest that fails. So does the wait of a rollback.
// Trials on shards have their own rule.
func needsTrafficCheck(f *group.Facts) (needs bool, end time.Time) {
	if f.Rollout == nil || f.RoutesByShard() {
		return false, end
	}
	if f.Rollout.ServedBySeveral && f.IsTrying() {
		return f.Instances.Any(func(i *fsm.Instance) bool { return f.IsOutdated(i) && i.State.Active() }), end
	}

	serving := f.Instances.Count(func(i *fsm.Instance) bool { return f.IsOutdated(i) && i.GetsTraffic() && !f.State.IsOnDownNode(i) })
	first := slices.IndexFunc(f.Instances, func(i *fsm.Instance) bool { return !f.IsOutdated(i) && i.Traffic == fsm.CheckFailing })
	switch {
	case serving == 0 || first < 0:
		return false, end
	case serving > 1 && f.IsTrying():
		return true, end
	}

	end = f.IfAhead(f.Instances[first].LaunchedAt.Add(f.Spec.Update.DeadlineOrDefault()))
	return !end.IsZero(), end
}

// previousRelease returns the release to which the group would roll back, or zero.
func previousRelease(f *group.Facts) (previous fsm.Release) {
	if f.Rollout != nil {
		previous = f.Rollout.From
	} else {
		previous = f.State.LastGood(f.Spec)
	}
	if previous == f.Spec.Release() {
		return fsm.Release{}
	}
	return previous
}

// sourceOf collects what a side needs to launch a release.
func sourceOf(f *group.Facts, r fsm.Release) group.Source {
	t := f.Ledger.Template(r)
	launched := f.Instances.Where(func(i *fsm.Instance) bool { return i.Release() == r })
	rules := backoff.Rules{Min: f.Limits.BackoffMin, Max: f.Limits.BackoffMax, RetriedAt: f.Spec.RetriedAt, CountsUnhealthy: f.IsUpdating}
	if t != nil {
		rules.Grace = f.Spec.Check(t).Grace.Std()
	}
	return group.Source{Release: r, Template: t, Launched: launched, Backoff: backoff.Of(launched, rules, f.Now)}
}

// failsTogether reports whether most of the group is unhealthy. The cause is then probably a shortage or a shared
// dependency, so the instances are replaced slowly. The failures of a new version are left to its rollout.
// Instances that have yet to start are not counted, or a scale-out would hide the failure.
func failsTogether(f *group.Facts) bool {
	failing := f.Instances.Count(func(i *fsm.Instance) bool { return instance.IsSick(i) && !isUnproven(f, i) })
	checked := f.Instances.Count(func(i *fsm.Instance) bool { return i.State == fsm.Running && i.Health != fsm.Unknown })
	return failing >= 2 && 2*failing > min(checked, f.Spec.Desired)
}

// isUnproven reports whether an instance counts for or against a version that has not worked yet.
func isUnproven(f *group.Facts, i *fsm.Instance) bool { return f.IsTrying() && f.IsJudged(i) }

// finding returns the proxies' finding if it is about the group's present comparison, and otherwise an empty one. A gap is a
// time in which the group had no instance. A suspicion that rests on a gap is dropped, unless the new version caused the
// gap.
func finding(f *group.Facts) *canary.Finding {
	reported := f.Findings[f.Spec.Name].Comparison
	if reported.IsZero() || reported != f.State.Comparison(f.Spec.Name) {
		return &noFinding
	}

	found := f.Findings[f.Spec.Name]
	if found.RestsOnGap && !isVersionToBlameForGap(f, f.State.LastRollout(f.Spec.Name)) {
		found.Suspicion = ""
		if found.Reason == "" { // the figures belonged only to the suspicion
			found.New, found.Old = fsm.Measurement{}, fsm.Measurement{}
		}
	}
	return &found
}

// isVersionToBlameForGap reports whether a rollout's version caused a time in which the group had no instance. The version
// is to blame if its most recently ended instance failed, but not for a user's stop, a move, or a lost node or volume.
func isVersionToBlameForGap(f *group.Facts, r *fsm.Rollout) bool {
	t := f.Ledger.Template(r.To)
	if f.Volumes.Wait() != "" || (t != nil && f.Volumes.LaunchObstacle(r.To, t) != "") { // its volumes kept it from starting
		return false
	}

	var last *fsm.Instance
	for _, i := range f.Instances {
		hasEnded := i.Release() == r.To && !i.State.Active() && !i.Since.Before(r.JudgedFrom)
		if hasEnded && (last == nil || !i.Since.Before(last.Since)) {
			last = i
		}
	}
	return last != nil && instance.HasFailed(last) && !last.NodeFault && last.State != fsm.Lost
}
