// Package prune is the stage that removes the rows of ended instances. The planner has no memory but these rows, so a
// row stays while another stage counts it.
package prune

import (
	"cmp"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/instance/repair"
	"github.com/pacelinehq/paceline/scaling/instance/serving"
	"github.com/pacelinehq/paceline/scaling/internal/backoff"
	"github.com/pacelinehq/paceline/scaling/internal/claims"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/launches"
	"github.com/pacelinehq/paceline/scaling/internal/rollout"
)

// Ended returns the commands that forget ended instances: those older than KeepEndedFor, and those beyond the newest
// KeepEnded. A row stays while it is needed for its logs, or as evidence for another stage.
func Ended(g *group.Group) (commands []fsm.Command) {
	newest := g.Ended.Sorted(func(a, b *fsm.Instance) int { return cmp.Or(b.Since.Compare(a.Since), cmp.Compare(b.ID, a.ID)) })
	needed := slices.Concat(failuresWithLogs(g, newest), completedWithLogs(g, newest), claims.Evidence(g), lastThatServed(g))

	var gone instance.List
	for k, i := range newest {
		isOld := g.Now.Sub(i.Since) > g.Limits.KeepEndedFor
		isExcess := k >= g.Limits.KeepEnded && !isCounted(g, i)
		delaysNextMove := launches.IsFailedMove(g, i) || repair.IsRemembered(i, g.Now)
		if (isOld || isExcess) && !slices.Contains(needed, i) && !rollout.IsHarmEvidence(g, i) && !delaysNextMove {
			gone = append(gone, i)
		}
	}
	for chunk := range slices.Chunk(gone, instance.PerCommand) {
		commands = append(commands, fsm.ForgetInstances{Instances: chunk.IDs()})
	}
	return commands
}

// failuresWithLogs returns the newest failures, which stay longer for their logs. It adds their successors, without which
// a failure would seem unreplaced.
func failuresWithLogs(g *group.Group, newest instance.List) instance.List {
	failed := newest.Where(instance.HasFailed).First(g.Limits.KeepEnded)
	failed = failed.Where(func(i *fsm.Instance) bool { return g.Now.Sub(i.Since) <= g.Limits.KeepFailedFor })
	return claims.WithSuccessors(failed, g.Instances)
}

// completedWithLogs returns the instances that the group counts as completed. They stay until it runs again.
func completedWithLogs(g *group.Group, newest instance.List) instance.List {
	return newest.Where(func(i *fsm.Instance) bool { return i.HasCompleted() && !g.IsOutdated(i) }).First(g.Completed)
}

// lastThatServed returns the newest instance that has served, while another one fails its traffic check. Without that row,
// the watch and the status would take the group for a standby.
func lastThatServed(g *group.Group) instance.List {
	if g.Spec.Service == nil || !g.Instances.Any(func(i *fsm.Instance) bool { return i.Traffic == fsm.CheckFailing }) {
		return nil
	}
	return g.Instances.Where(func(i *fsm.Instance) bool { return serving.HasServed(g.State, i) }).Last(1)
}

// isCounted reports whether a back-off, the rollout's verdict or the launch rate counts an ended instance.
func isCounted(g *group.Group, i *fsm.Instance) bool {
	byBackoff := backoff.Needs(g.Sources[group.Own].Backoff, i) || backoff.Needs(g.Sources[group.Old].Backoff, i)
	byVerdict := g.IsJudged(i) && instance.HasFailed(i)
	return byBackoff || byVerdict || g.Now.Sub(i.LaunchedAt) < g.Limits.LaunchWindow
}
