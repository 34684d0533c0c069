package diagnosis

import (
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

// reportRecovery reports a recent fault whose instances were replaced too quickly for anybody to see the shortage.
func (d *diagnosis) reportRecovery(g *group) {
	for _, i := range g.instances {
		if hasLostPort(i) && d.Now.Sub(i.Since) <= loopEndsAfter {
			d.report(g.Name, i.Since, "keep other programs on node "+i.Node+" out of its --instance-ports, and off the group's fixed port",
				"group %s had to replace an instance: %s", g.Name, i.Reason)
		}
	}

	f := g.recentFailures(d.Now, false)
	if f.waves == 0 || f.waves >= crashesInLoop || d.endedWithDependency(g, f) {
		return
	}

	count := g.crashedWith(f.newest)
	if count > 1 {
		d.report(g.Name, f.newest.Since, d.crashHint(g, f.newest), "all %d instances of group %s failed together%s", count, g.Name, because(f.newest.Reason))
	}
}

func hasLostPort(i *fsm.Instance) bool {
	return i.State == fsm.Failed && strings.HasPrefix(i.Reason, phrase.PortTaken)
}

// crashedWith counts the instances that had been healthy, and crashed together with one that is included. It returns 0 if
// another instance has outlived them.
func (g *group) crashedWith(last *fsm.Instance) (count int) {
	began := last.Since
	for _, i := range g.instances {
		hasCrashed := i.State == fsm.Failed && !i.NodeFault && !i.HealthyAt.IsZero() && i.Release() == last.Release()
		hasRecycled := strings.HasPrefix(i.Reason, "exit status 0 ") // as workers do that limit their lifetime
		if hasCrashed && !hasRecycled && last.Since.Sub(i.Since).Abs() <= sameFailure {
			count++
			began = earliest(began, i.Since)
		}
	}

	hasOutlived := func(i *fsm.Instance) bool {
		return i.LaunchedAt.Before(began) && (!i.State.Terminal() || i.Since.Sub(last.Since) > sameFailure)
	}
	if slices.ContainsFunc(g.instances, hasOutlived) {
		return 0
	}
	return count
}
