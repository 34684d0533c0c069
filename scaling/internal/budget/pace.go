package budget

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/outage"
)

const (
	// repairPause is the pause after a launch that did not help in a mass failure.
	repairPause = time.Minute
	// linkPause is the pause before each replacement in a mass failure while a linked group is down.
	linkPause = 5 * time.Minute
)

// Allowance is how many of a side's missing instances may be launched now. Each method narrows it by one more limit.
type Allowance struct {
	Launches int
	// IsTrial is set if the one launch goes ahead despite the back-off.
	IsTrial bool
	// Wake is when a limit will allow more, or zero.
	Wake time.Time
}

// AfterBackoff holds back one launch for each failed instance whose delay is not over. The others go ahead, because one
// crashing instance must not keep its group from growing. If all are held back, a trial launch goes ahead now and then.
func AfterBackoff(g *group.Group, s group.Side, missing int) Allowance {
	b := g.Sources[s].Backoff
	a := Allowance{Wake: g.IfAhead(b.Until)}
	switch {
	case skipsBackoff(g):
		a.Launches = missing
	case missing > b.Held:
		a.Launches = missing - b.Held
	case b.Trial.IsZero() || g.Now.Before(b.Trial): // no trial is due
		a.Wake = compare.Sooner(a.Wake, b.Trial)
	default:
		a.Launches, a.IsTrial = 1, true
	}
	return a
}

// skipsBackoff reports whether earlier failures say nothing about the next launch on the group's volumes: the last
// instance was stopped while it worked, as for a move, or the volumes have left its node.
func skipsBackoff(g *group.Group) bool {
	if g.Volumes.Node() == nil || len(g.Instances) == 0 {
		return false
	}

	last := g.Instances[len(g.Instances)-1]
	return last.Node != g.Volumes.Set.Node || (last.State == fsm.Stopped && !instance.HasFailed(last))
}

// WithinRepairPace replaces only a few instances at a time in a mass failure. It does not hold back launches of a release
// that is not failing, which may be the remedy. A scale-out may be the remedy too, so it goes ahead until a start fails.
func (a Allowance) WithinRepairPace(g *group.Group, s group.Side) Allowance {
	if !g.IsMassFailure || !g.Sources[s].Launched.Any(instance.IsSick) {
		return a
	}

	absent := max(0, g.Spec.Desired-g.NumActive())
	atOnce := cmp.Or(g.Surge(), max(1, g.Spec.Desired/inFluxShare))
	starting := g.Launching + g.Instances.Count(func(i *fsm.Instance) bool { return i.State.Active() && i.Health == fsm.Unknown })
	replacements := max(0, atOnce-starting)
	if pauseEnd := compare.Later(repairPauseEnd(g), linkPauseEnd(g, s)); !pauseEnd.IsZero() {
		replacements = 0
		a.Wake = compare.Sooner(a.Wake, pauseEnd)
	}
	a.Launches = min(a.Launches, absent+replacements)

	if startsFail(g, s) {
		return a.asTrialLaunch(g, s)
	}
	return a
}

// startsFail reports whether a side's instances fail before they are ever healthy, and no launch has succeeded since.
// An instance that crashes later does not count: under an overload it may need more peers, and not fewer.
func startsFail(g *group.Group, s group.Side) bool {
	source := g.Sources[s]
	if source.Backoff.Failures == 0 {
		return false
	}

	var failedLaunch, goodLaunch time.Time
	for _, i := range source.Launched {
		switch {
		case !i.HealthyAt.IsZero():
			goodLaunch = compare.Later(goodLaunch, i.LaunchedAt)
		case i.State == fsm.Failed && !i.NodeFault && i.Since.After(g.Spec.RetriedAt):
			failedLaunch = compare.Later(failedLaunch, i.LaunchedAt)
		}
	}
	return failedLaunch.After(goodLaunch)
}

// asTrialLaunch allows one trial launch after each repairPause. The back-off alone is too weak here, because its first
// delays are much shorter than the grace period that each failed start takes.
func (a Allowance) asTrialLaunch(g *group.Group, s group.Side) Allowance {
	var lastLaunch time.Time
	for _, i := range g.Sources[s].Launched {
		lastLaunch = compare.Later(lastLaunch, i.LaunchedAt)
	}

	if due := g.IfAhead(lastLaunch.Add(repairPause)); !due.IsZero() {
		return Allowance{Wake: compare.Sooner(a.Wake, due)}
	}
	return Allowance{Launches: min(a.Launches, 1), IsTrial: true, Wake: a.Wake}
}

// repairPauseEnd returns the end of a pause in the repairs, or zero. They pause when a replacement turns unhealthy too.
func repairPauseEnd(g *group.Group) time.Time {
	failing := g.Instances.Where(instance.IsSick)

	var began time.Time // when the mass failure began; an instance that was launched later is a replacement
	for _, i := range failing {
		began = compare.Sooner(began, i.HealthSince)
	}
	for _, i := range failing {
		if end := i.LaunchedAt.Add(repairPause); i.LaunchedAt.After(began) && g.Now.Before(end) {
			return end
		}
	}
	return time.Time{}
}

// linkPauseEnd returns until when repairs pause because a linked group is down, or zero. That group is the likely cause,
// and a replacement would fail too. The pause ends because the link may be optional, or the two groups may need each other.
func linkPauseEnd(g *group.Group, s group.Side) time.Time {
	source := g.Sources[s]
	isDown := func(l fsm.Link) bool { return l.Group != g.Spec.Name && outage.IsDown(g.State, l.Group) }
	if source.Template == nil || !slices.ContainsFunc(source.Template.Links, isDown) {
		return time.Time{}
	}

	var began, lastLaunch time.Time
	for _, i := range source.Launched {
		lastLaunch = compare.Later(lastLaunch, i.LaunchedAt)
		if instance.IsSick(i) {
			began = compare.Sooner(began, i.HealthSince)
		}
	}

	hasHelped := func(i *fsm.Instance) bool { return i.Serves() && i.LaunchedAt.After(began) }
	if source.Launched.Any(hasHelped) {
		return time.Time{}
	}
	return g.IfAhead(compare.Later(began, lastLaunch).Add(linkPause))
}

// KeptForLink returns how many unhealthy instances stay beyond the group's size because a linked group is down, and until
// when. They will probably recover with that group. Only a surge stays, so that a user can still take load off that group.
func KeptForLink(g *group.Group) (kept int, until time.Time) {
	sick := g.Leaving.Count(instance.IsSick)
	if sick == 0 {
		return 0, time.Time{}
	}

	until = compare.Later(linkPauseEnd(g, group.Own), linkPauseEnd(g, group.Old))
	if until.IsZero() {
		return 0, time.Time{}
	}
	return min(sick, g.Surge(), g.Spec.Desired), until
}

// WithinLaunchRate allows at most [launchBurst] launches within any LaunchWindow. It counts the launches from the instances'
// rows, so that a new leader does not begin a new window.
func (a Allowance) WithinLaunchRate(g *group.Group) Allowance {
	recent := g.Launching
	var oldest time.Time
	for _, i := range g.Instances {
		if g.Now.Sub(i.LaunchedAt) < g.Limits.LaunchWindow {
			recent++
			oldest = compare.Sooner(oldest, i.LaunchedAt)
		}
	}

	if free := max(0, launchBurst(g)-recent); a.Launches > free {
		a.Launches = free
		oldestExpires := cmp.Or(oldest, g.Now).Add(g.Limits.LaunchWindow)
		a.Wake = compare.Sooner(a.Wake, oldestExpires)
	}
	return a
}

// launchBurst returns the most launches of the group within one window. The default grows with the nodes that the group
// may use. At a fixed rate, each node of a large fleet would get its instances one by one, and report each separately.
func launchBurst(g *group.Group) int {
	if g.Limits.LaunchBurst != group.DefaultLaunchBurst {
		return g.Limits.LaunchBurst
	}

	nodes := 0
	for _, n := range g.Ledger.Nodes {
		if n.State == fsm.NodeStateReady && g.Ledger.Allows(g.Spec, n) {
			nodes++
		}
	}
	return max(group.DefaultLaunchBurst, nodes)
}
