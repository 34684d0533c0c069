package scaling

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/instance/shardrelease"
)

// view is one group under planning: its instances sorted by what they are
// good for.
type view struct {
	Planner
	fleet *Fleet
	group *fsm.Group
	all   []*fsm.Instance
	// control is the old instance that a watch compares with, or nil. It is in none of the lists while it is active.
	control *fsm.Instance
	// rollout is the one under way, or nil.
	rollout *fsm.Rollout
	// awaitedRun is the run that the rollout waits for, or nil. run has its reservation, and no instances.
	awaitedRun *fsm.Run
	run        side
	// startWait says which other group the rollout waits for, or is "".
	startWait string
	// isSettled is set once the pass has nothing more to plan for the group's instances.
	isSettled bool
	// back is the release that the group would go back to; zero for none.
	back fsm.Release
	// updating is set while instances of the group's release have to prove themselves: there
	// are others, or there is a release to go back to.
	updating bool
	// isMassFailure is set while most of the group is unhealthy.
	isMassFailure bool
	overlap       overlap

	// traffic is how the rollout divides the requests.
	traffic fsm.TrafficSplit

	// own has the group's release, baseline the instances that canaries are compared with, and old all others.
	own, old, baseline side
	// leaving instances are active, but unhealthy or being moved to another node; ending
	// ones drain or stop; ended ones are rows only.
	leaving, ending, ended []*fsm.Instance
	// lingering counts the instances on trial that were taken off leaving, because their share still needs them.
	lingering int
	// perNode is nil unless the group runs on every node.
	perNode *everyNode

	// volumeSets are the group's own, and those of which it is a guest. volumes is the first of them, or nil.
	volumeSets []*fsm.VolumeSet
	volumes    *fsm.VolumeSet
	// moved has the reservation on the target of their move, and no instances.
	moved side
	// successorObstacle says why the group's release could not start on the volumes after the old instance, or "".
	successorObstacle string

	out GroupPlan
}

// side is one of the parts that a group's size is split into.
type side struct {
	// release is what the side launches; template is nil if it cannot launch.
	release  fsm.Release
	template *fsm.Template
	// launched are all instances of that release, living and ended.
	launched []*fsm.Instance
	backoff  Backoff
	// usable instances are those that the group can count on, now or soon, or that are spared.
	usable []*fsm.Instance
	// The side launches up to want usable instances, and stops those beyond keep.
	want, keep int
	// reserved is the capacity that is kept for missing instances, and unplaced how many this pass has found no node for.
	reserved []reservation
	unplaced int
	// protectedVictim is an instance that the side would displace if it were not protected, or nil.
	protectedVictim *fsm.Instance
}

func newView(f *Fleet, g *fsm.Group, p Planner) *view {
	g = withStrategy(f.state, g)
	v := &view{Planner: p, fleet: f, group: g, all: f.groups[g.Name], rollout: f.state.ActiveRollout(g.Name), out: GroupPlan{Group: g.Name}}
	v.all, v.control = withoutControl(v.all)
	v.traffic = f.state.TrafficSplit(g.Name)
	v.awaitedRun = f.state.AwaitedRun(g.Name)
	v.startWait = v.findStartWait()
	v.findVolumes()
	v.sort()
	v.sortIntoSlots()
	v.isMassFailure = v.failsTogether()
	v.back = v.wayBack()
	v.updating = !v.back.IsZero() || slices.ContainsFunc(v.all, func(i *fsm.Instance) bool { return i.State.Active() && v.outdated(i) })
	v.assign(&v.own, g.Release())
	needsOld := v.isTrying() || v.own.backoff.Failures > 0 // what a user takes back is the last resort
	if !v.back.IsZero() && needsOld && v.rollbackObstacle() == "" {
		v.assign(&v.old, v.back)
	}
	v.out.Backoff = v.own.backoff
	v.overlapBakes()
	v.split()
	v.limitHarm()
	v.holdOldInstance()
	v.sizeBaseline()
	return v
}

// sort puts each instance into its list.
func (v *view) sort() {
	moved := map[string]bool{}
	for _, i := range v.all {
		if i.Moves != "" && i.State.Active() && !sick(i) && v.fleet.ready(i.Node) {
			moved[i.Moves] = true
		}
	}
	for _, i := range v.all {
		switch {
		case i.State.Terminal():
			v.ended = append(v.ended, i)
		case !i.State.Active():
			v.ending = append(v.ending, i)
		case v.mustLeave(i) || moved[i.ID]:
			v.leaving = append(v.leaving, i)
		case v.traffic.PoolOf(i) == fsm.PoolBaseline:
			v.baseline.usable = append(v.baseline.usable, i)
		case v.outdated(i):
			v.old.usable = append(v.old.usable, i)
		default:
			v.own.usable = append(v.own.usable, i)
		}
	}
}

// mustLeave reports whether an active instance is to be replaced, because of its node or its health.
func (v *view) mustLeave(i *fsm.Instance) bool {
	if v.volumes != nil {
		return v.leavesVolumes(i)
	}
	hasLostNode := !v.fleet.ready(i.Node) && !v.awaitsRestart(i)
	return hasLostNode || v.isMisplaced(i) || (sick(i) && !v.spared(i))
}

// assign gives a side the release that it launches.
func (v *view) assign(s *side, r fsm.Release) {
	s.release, s.template = r, v.fleet.template(r.Template, r.Version)
	s.launched = those(v.all, func(i *fsm.Instance) bool { return i.Release() == r })
	s.backoff = v.backoffOf(s.template, s.launched)
}

// outdated reports whether an instance is of another release than its group.
func (v *view) outdated(i *fsm.Instance) bool { return i.Release() != v.group.Release() }

// wakeAt asks for a pass at a time, and reports whether that time is still ahead.
func (v *view) wakeAt(at time.Time) bool {
	ahead := at.After(v.fleet.now)
	if ahead {
		v.out.Wake = sooner(v.out.Wake, at)
	}
	return ahead
}

func (v *view) spared(i *fsm.Instance) bool {
	_, yes := v.Spared[i.ID]
	return yes
}

func (v *view) isProtected(i *fsm.Instance) bool { return i.Protection.InForce(v.fleet.now) }

func sick(i *fsm.Instance) bool { return i.State == fsm.Running && i.Health == fsm.Unhealthy }

func serves(i *fsm.Instance) bool { return i.Serves() }

// hasFailed reports whether an instance has ended by itself, or was ended because it was unhealthy.
func hasFailed(i *fsm.Instance) bool { return i.State == fsm.Failed || i.UnhealthyReason != "" }

// usable is the number of usable instances of all sides, with those that this pass launches.
func (v *view) usable() int {
	return len(v.own.usable) + len(v.old.usable) + len(v.baseline.usable) + v.out.Launches
}

// active is the number of instances that are planned, starting or running.
func (v *view) active() int { return v.usable() + len(v.leaving) + v.lingering }

// ready is how many of the usable instances serve. In an update or a mass failure, new ones count once they have baked.
func (v *view) ready() int {
	if v.updating || v.isMassFailure {
		return count(v.old.usable, serves) + count(v.baseline.usable, serves) + count(v.own.usable, v.baked)
	}
	return count(v.own.usable, serves)
}

// inFlux is how many instances are on their way in or out. One that cannot be stopped must not
// hold up repairs for ever.
func (v *view) inFlux() int {
	return len(v.ending) - count(v.ending, v.isOverdue) + v.usable() - v.ready()
}

// isOverdue reports whether an instance should have ended long ago, as when its engine is away.
func (v *view) isOverdue(i *fsm.Instance) bool {
	if i.State.Active() { // this pass stops it
		return false
	}
	rule := cmp.Or(v.fleet.template(i.Template, i.Version), &fsm.Template{}).StopOrDefault()
	late := v.fleet.now.Sub(i.Since) - (rule.Grace.Std() + rule.Drain.Std() + rule.Timeout.Std() + stopMargin)
	return late > 0 && late > shardrelease.Timeout(v.fleet.state, i.Group)
}

// victimOrder is who of a side goes first: what does not serve yet, what is on a down node, what is not known to be
// good, then one of the most crowded zone. There it is who has the fewest sessions, then one of the
// most crowded node, who has the fewest requests, and the newest. Protected instances go last.
func (v *view) victimOrder(s *side) func(a, b *fsm.Instance) int {
	good := func(i *fsm.Instance) bool { return !v.updating || v.baked(i) }
	if s == &v.old {
		good = func(i *fsm.Instance) bool { return i.Release() == v.back }
	}
	sessions := map[string]int{}
	if v.group.Service != nil {
		for _, slot := range v.fleet.state.SessionStats(v.group.Name).Slots {
			sessions[slot.Instance] += slot.Sessions
		}
	}
	inFlight := map[string]float64{} // read once: it changes while a list is sorted
	if v.InFlight != nil {
		for _, i := range s.usable {
			inFlight[i.ID] = v.InFlight(i.ID)
		}
	}
	useful := func(a, b *fsm.Instance) int {
		return cmp.Or(falseFirst(v.isProtected(a), v.isProtected(b)), cmp.Compare(victimRank(a), victimRank(b)),
			falseFirst(v.fleet.ready(a.Node), v.fleet.ready(b.Node)), falseFirst(good(a), good(b)))
	}
	dear := func(a, b *fsm.Instance) int { return cmp.Or(useful(a, b), cmp.Compare(sessions[a.ID], sessions[b.ID])) }
	order := func(a, b *fsm.Instance) int {
		return cmp.Or(dear(a, b), cmp.Compare(inFlight[a.ID], inFlight[b.ID]), b.LaunchedAt.Compare(a.LaunchedAt), cmp.Compare(b.ID, a.ID))
	}
	order = crowdedFirst(s.usable, dear, order, func(i *fsm.Instance) string { return i.Node })
	return crowdedFirst(s.usable, useful, order, func(i *fsm.Instance) string { return i.Zone })
}

// crowdedFirst refines an order of those that go first: among equals by dear, it takes
// them from the place, a node or a zone, where most others stay.
func crowdedFirst(list []*fsm.Instance, dear, order func(a, b *fsm.Instance) int, place func(*fsm.Instance) string) func(a, b *fsm.Instance) int {
	staying, stay := map[string]int{}, map[string]int{} // by place; by instance, in its place
	for _, i := range slices.Backward(slices.SortedFunc(slices.Values(list), order)) {
		stay[i.ID] = staying[place(i)]
		staying[place(i)]++
	}
	return func(a, b *fsm.Instance) int {
		return cmp.Or(dear(a, b), cmp.Compare(stay[b.ID], stay[a.ID]), order(a, b))
	}
}

func victimRank(i *fsm.Instance) int {
	switch {
	case i.State == fsm.Planned:
		return 0
	case i.State == fsm.Starting:
		return 1
	case !serves(i):
		return 2
	}
	return 3
}

// leaverOrder is who goes first of those that are to be replaced: what does
// not serve, then what is on a down node, then the oldest.
func (v *view) leaverOrder(a, b *fsm.Instance) int {
	isOnDownNode := v.fleet.state.IsOnDownNode
	return cmp.Or(cmp.Compare(victimRank(a), victimRank(b)), falseFirst(isOnDownNode(b), isOnDownNode(a)), cmp.Compare(a.ID, b.ID))
}

// stop adds commands that drain instances, and counts them as ending.
func (v *view) stop(list []*fsm.Instance, cause string) {
	v.stopWith(list, fsm.StopInstances{Cause: shorten(cause)})
}

// stopWith is stop with a command to complete.
func (v *view) stopWith(list []*fsm.Instance, c fsm.StopInstances) {
	for chunk := range slices.Chunk(list, idsPerCommand) {
		c.Instances, c.Term = ids(chunk), v.Term
		v.out.Commands = append(v.out.Commands, c)
	}
	v.out.Drains += len(list)
	v.ending = append(v.ending, list...)
}

// take removes the first n instances of a list, in an order, and returns them.
func take(list *[]*fsm.Instance, n int, order func(a, b *fsm.Instance) int) []*fsm.Instance {
	sorted := slices.SortedFunc(slices.Values(*list), order)
	n = max(0, min(n, len(sorted)))
	*list = sorted[n:]
	return sorted[:n:n]
}

func ids(list []*fsm.Instance) []string {
	out := make([]string, len(list))
	for k, i := range list {
		out[k] = i.ID
	}
	return out
}

// those returns the instances that a condition holds for.
func those(list []*fsm.Instance, holds func(*fsm.Instance) bool) []*fsm.Instance {
	return slices.DeleteFunc(slices.Clone(list), func(i *fsm.Instance) bool { return !holds(i) })
}

// count is the number of instances that a condition holds for.
func count(list []*fsm.Instance, holds func(*fsm.Instance) bool) (n int) {
	for _, i := range list {
		if holds(i) {
			n++
		}
	}
	return n
}

// falseFirst orders false before true.
func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
