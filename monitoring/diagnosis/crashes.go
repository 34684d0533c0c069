package diagnosis

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

// failures are a group's recent failures of one kind. Unlike the launch back-off, they include
// instances that had been healthy for a while.
type failures struct {
	instances int
	// waves counts instances that failed together as one.
	waves  int
	since  time.Time
	newest *fsm.Instance
}

// failureReason says why an instance exited, or why it was stopped as unhealthy.
func failureReason(i *fsm.Instance) string {
	if i.UnhealthyReason != "" {
		return "stopped as unhealthy: " + i.UnhealthyReason
	}
	return i.Reason
}

// recentFailures returns the group's kills for memory, or its other failures. Those of another
// release do not count: a deploy, a secret or a rollback may have fixed them. Nor do those that a node caused, as by a reboot
// or a missing program.
func (g *group) recentFailures(now time.Time, forMemory bool) failures {
	unfit := g.failuresOfUnfitNodes()

	var list []*fsm.Instance
	for _, i := range g.instances {
		isCurrent := i.Release() == g.Release()
		hasFailed := i.State == fsm.Failed || i.UnhealthyReason != ""
		isNodeFault := i.NodeFault || slices.Contains(unfit, i)
		if hasFailed && !isNodeFault && isCurrent && now.Sub(i.Since) <= loopWindow && i.RanOutOfMemory() == forMemory {
			list = append(list, i)
		}
	}
	slices.SortStableFunc(list, func(a, b *fsm.Instance) int { return a.Since.Compare(b.Since) })

	if g.Deleting || len(list) == 0 || now.Sub(list[len(list)-1].Since) > loopEndsAfter {
		return failures{}
	}

	f := failures{instances: len(list), since: list[0].Since, newest: list[len(list)-1]}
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
		if f.waves < crashesInLoop || d.endedWithDependency(g, f) {
			continue
		}

		change := ""
		if secret := d.secretOnTrial(g); secret != "" {
			change = " with the new value of secret " + secret
		}
		d.report(g.Name, d.onset(crashing, g.Name, f.since), d.crashHint(g, f.newest),
			"group %s is in a crash loop%s: at least %d instances failed in the last 5 minutes%s", g.Name, change, f.instances, because(failureReason(f.newest)))
	}
}

// secretOnTrial returns the secret whose new value the group is rolling out, or "".
func (d *diagnosis) secretOnTrial(g *group) string {
	r := d.State.ActiveRollout(g.Name)
	if r == nil || r.To != g.Release() {
		return ""
	}

	t, err := d.State.TemplateAt(r.To.Template, r.To.Version)
	if err != nil {
		return ""
	}
	for _, variable := range slices.Sorted(maps.Keys(t.Secrets)) {
		secret, exists := d.State.Secrets.Get(t.Secrets[variable].Secret)
		if exists && secret.Version > 1 && secret.UpdatedAt.Equal(r.StartedAt) {
			return secret.Name
		}
	}
	return ""
}

// endedWithDependency reports whether a group is whole again, and no launch has failed since a dependency returned.
// The loop would otherwise outlast the findings of that dependency, and be left without its cause.
func (d *diagnosis) endedWithDependency(g *group, f failures) bool {
	hasReturned := func(other *group) bool { return other.servingSince().After(f.newest.LaunchedAt) }
	return g.healthy >= g.Desired && slices.ContainsFunc(d.dependenciesOf(g), hasReturned)
}

func (d *diagnosis) logsHint(g *group) string {
	return d.failureHint(g, "check its logs: paceline logs "+g.Name)
}

// crashHint is the remedy for the failure of an instance, which may be nil.
func (d *diagnosis) crashHint(g *group, i *fsm.Instance) string {
	if i == nil || i.UnhealthyReason != "" {
		return d.logsHint(g)
	}

	logs := "check its logs: paceline logs " + g.Name
	switch reason := fsm.WithoutOutput(i.Reason); {
	case strings.Contains(reason, phrase.LeftProcesses):
		return d.failureHint(g, "keep the program in the foreground: when its first process exits, the others are killed")
	case strings.Contains(reason, phrase.ListensElsewhere):
		return d.failureHint(g, "make the program listen on $PACELINE_ADDRESS and $PORT; if it is only slow to do so, raise --check-grace")
	case strings.HasPrefix(reason, "exit status 0 "):
		return d.failureHint(g, "keep a server in the foreground, or use --may-complete for a program that is meant to exit; "+logs)
	case lacksProgram(i):
		return d.failureHint(g, installHint(g, i))
	case strings.HasPrefix(reason, "killed by signal KILL") && !i.RanOutOfMemory():
		return d.failureHint(g, "find out what killed it: see the kernel log of node "+i.Node+", and "+logs)
	}
	return d.logsHint(g)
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
