package diagnosis

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// failures are a group's recent failures of one kind. Unlike the launch back-off, they include
// instances that had been healthy for a while.
type failures struct {
	instances int
	// waves counts instances that failed together as one.
	waves int
	since time.Time
	// reason and launchedAt are those of the newest.
	reason     string
	launchedAt time.Time
}

// failureReason says why an instance exited, or why it was stopped as unhealthy.
func failureReason(i *fsm.Instance) string {
	if i.UnhealthyReason != "" {
		return "stopped as unhealthy: " + i.UnhealthyReason
	}
	return i.Reason
}

// recentFailures returns the group's kills for memory, or its other failures. Those of another
// version do not count: a deploy or a rollback may have fixed them. Nor do those that a node caused, as by a reboot.
func (g *group) recentFailures(now time.Time, forMemory bool) failures {
	var list []*fsm.Instance
	for _, i := range g.instances {
		isCurrent := i.Template == g.Template && i.Version == g.Version
		hasFailed := i.State == fsm.Failed || i.UnhealthyReason != ""
		if hasFailed && !i.NodeFault && isCurrent && now.Sub(i.Since) <= loopWindow && i.RanOutOfMemory() == forMemory {
			list = append(list, i)
		}
	}
	slices.SortStableFunc(list, func(a, b *fsm.Instance) int { return a.Since.Compare(b.Since) })

	if g.Deleting || len(list) == 0 || now.Sub(list[len(list)-1].Since) > loopEndsAfter {
		return failures{}
	}

	newest := list[len(list)-1]
	f := failures{instances: len(list), since: list[0].Since, reason: failureReason(newest), launchedAt: newest.LaunchedAt}
	var wave time.Time
	for _, i := range list {
		if i.LaunchedAt.After(wave) || i.Since.Sub(wave) > sameFailure {
			f.waves++
			wave = i.Since
		}
	}
	return f
}

func crashLoop(d *diagnosis) {
	for _, g := range d.groups {
		f := g.recentFailures(d.Now, false)
		if f.waves >= crashesInLoop && !d.endedWithDependency(g, f) {
			d.report(g.Name, d.onset(crashing, g.Name, f.since), d.logsHint(g),
				"group %s is in a crash loop: at least %d instances failed in the last 5 minutes%s", g.Name, f.instances, because(f.reason))
		}
	}
}

// endedWithDependency reports whether a group is whole again, and no launch has failed since a dependency returned.
// The loop would otherwise outlast the findings of that dependency, and be left without its cause.
func (d *diagnosis) endedWithDependency(g *group, f failures) bool {
	hasReturned := func(other *group) bool { return other.servingSince().After(f.launchedAt) }
	return g.healthy >= g.Desired && slices.ContainsFunc(d.dependenciesOf(g), hasReturned)
}

func (d *diagnosis) logsHint(g *group) string {
	return d.failureHint(g, "check its logs: paceline logs "+g.Name)
}

func (d *diagnosis) memoryHint(g *group) string {
	return d.failureHint(g, "raise the memory of template "+g.Template+" (--memory), or look for a leak: paceline logs "+g.Name)
}

func outOfMemoryLoop(d *diagnosis) {
	for _, g := range d.groups {
		f := g.recentFailures(d.Now, true)
		if f.waves >= killsInLoop {
			d.report(g.Name, d.onset(beingKilled, g.Name, f.since), d.memoryHint(g),
				"group %s keeps running out of memory: at least %d instances were killed in the last 5 minutes", g.Name, f.instances)
		}
	}
}

func outOfMemory(d *diagnosis) {
	for _, g := range d.groups {
		f := g.recentFailures(d.Now, true)
		if f.waves > 0 && f.waves < killsInLoop {
			d.report(g.Name, f.since, d.memoryHint(g), "%s of group %s ran out of memory", format.Count(f.instances, "instance"), g.Name)
		}
	}
}
