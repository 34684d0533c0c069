package scaling

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// remove empties a group that is being deleted and then removes it.
func (v *view) remove() {
	v.stop(slices.Concat(v.own.usable, v.old.usable, v.baseline.usable, v.leaving), "the group was deleted")
	if v.active() == 0 && len(v.ending) == 0 && len(v.fleet.state.LivingRuns(v.group.Name)) == 0 {
		v.out.Commands = append(v.out.Commands, fsm.RemoveGroup{Group: v.group.Name})
	}
}

// trim drains the usable instances that a side has beyond its number.
func (v *view) trim() {
	v.shrink(&v.old, fsm.LevelCanaries, "replaced by %s", v.own.release)
	v.shrink(&v.baseline, fsm.LevelCanaries, "no longer needed as a canary baseline")
	v.shrink(&v.own, fsm.LevelAutoscaling, "scale-in: desired is %d", v.group.Desired)
}

// shrink drains the surplus of a side. From a level on, protected instances stay: those of the
// group's own release up to the maximum size.
func (v *view) shrink(s *side, level int, cause string, args ...any) {
	if len(s.usable) <= s.keep {
		return
	}
	protects := v.fleet.state.Level() >= level
	protected := those(s.usable, func(i *fsm.Instance) bool { return protects && v.isProtected(i) })
	for _, i := range protected {
		v.wakeAt(i.Protection.Until)
	}
	keep := max(s.keep, len(protected))
	if s == &v.own || v.group.Closed() {
		keep = max(s.keep, min(keep, v.group.MaxSize))
	}
	v.stopWith(take(&s.usable, len(s.usable)-keep, v.neededFirst(s, v.victimOrder(s))), fsm.StopInstances{
		Cause:          fmt.Sprintf(cause, args...),
		SpareProtected: len(protected) <= keep && protects,
	})
}

// missing is how many instances a side lacks, as far as the surge allows.
func (v *view) missing(s *side) int {
	missing := s.want - len(s.usable)
	if v.traffic.IsZero() { // with a split, no side can stand in for another
		missing = min(missing, max(v.own.keep, v.group.Desired+v.surge())-v.usable())
	}
	return missing
}

// fill launches what a side lacks, as far as its back-off, the launch rate, the
// surge, the maximum size and the nodes allow.
func (v *view) fill(s *side) {
	missing := v.missing(s)
	if missing <= 0 || s.template == nil || v.movingTo(fsm.MoveFrozen) != "" {
		return
	}
	obstacle := v.volumeObstacle(s.release, s.template)
	if obstacle != "" {
		v.launch(s, Placement{Unplaced: missing, Reason: obstacle}, fsm.LaunchInstances{})
		return
	}

	allowed, trial := v.heldBack(s.backoff, missing)
	allowed = v.rateLimited(v.repairLimited(s, allowed))
	room, stopsFirst := v.room(s), v.stopsFirst()
	early := min(max(0, allowed-room), v.earlyStops(room))
	allowed = min(allowed, room+early)
	if allowed <= 0 {
		return
	}
	if s != &v.own { // own is filled first, by the counts that the fleet begins with
		v.fleet.spreadAmong(v.group.Name, s.usable)
	}
	v.fleet.shun(s.launched)
	p := v.withReserved(s, func() Placement { return Place(v.fleet, v.group, s.template, allowed) })
	c := fsm.LaunchInstances{Trial: trial}
	c.Replaces, c.Cause = v.cause(s, len(p.Nodes), trial)
	if n := len(p.Nodes) - room; n > 0 && len(p.Nodes) > 0 {
		why := v.earlyStopCause()
		v.stop(take(&v.leaving, n, v.earlyStopOrder), why)
		if stopsFirst {
			p.Nodes = p.Nodes[:max(room, 0)]
		}
	}
	if p.Unplaced > 0 {
		v.unblock(s.template)
	}
	v.launch(s, p, c)
}

// ceiling is the most active instances that a launch may leave. The surge is for
// instances that run beside those of another release, of a draining node, or of a mass failure.
func (v *view) ceiling(s *side) int {
	if v.hasRollouts() && (s != &v.own || slices.ContainsFunc(slices.Concat(v.old.usable, v.leaving), v.outdated) || !v.traffic.IsZero()) {
		return v.fleet.state.Ceiling(v.group, v.surge())
	}
	if v.surgesForRepair() {
		return v.group.MaxSize + v.surge()
	}
	return v.group.MaxSize + v.drainSurge()
}

// heldBack takes off one launch for each failed instance whose delay is not
// over. The others go ahead: one instance that crashes again and again must
// not keep its group from growing, or from replacing a lost node. Where none
// goes ahead, a trial does from time to time.
func (v *view) heldBack(b Backoff, missing int) (allowed int, trial bool) {
	v.wakeAt(b.Until)
	switch {
	case v.skipsBackoff():
		return missing, false
	case missing > b.Held:
		return missing - b.Held, false
	case b.Trial.IsZero() || v.wakeAt(b.Trial):
		return 0, false
	}
	return 1, true
}

// launchBurst returns the most launches of the group within the window. The default grows with the nodes that the group
// may use: at a fixed rate, each node of a large fleet would get its instances one by one, and report each in entries of its own.
func (v *view) launchBurst() int {
	if v.Limits.LaunchBurst != defaultLaunchBurst {
		return v.Limits.LaunchBurst
	}

	nodes := 0
	for _, p := range v.fleet.nodes {
		if p.node.State == fsm.NodeStateReady && v.fleet.allows(v.group, p) {
			nodes++
		}
	}
	return max(defaultLaunchBurst, nodes)
}

// rateLimited keeps launches within the burst. The launches of the window are
// counted in the state, so that a new leader does not begin a new window.
func (v *view) rateLimited(n int) int {
	recent := v.out.Launches
	var oldest time.Time
	for _, i := range v.all {
		if v.fleet.now.Sub(i.LaunchedAt) < v.Limits.LaunchWindow {
			recent++
			oldest = sooner(oldest, i.LaunchedAt)
		}
	}
	free := max(0, v.launchBurst()-recent)
	if n <= free {
		return n
	}
	if oldest.IsZero() {
		oldest = v.fleet.now
	}
	v.out.Wake = sooner(v.out.Wake, oldest.Add(v.Limits.LaunchWindow))
	return free
}

// budget is the group's disruption budget: how many leaving instances may stop
// now. The rest keeps the floor. Where a replacement has no place unless
// one of them makes room, a small share may go first: a broken check or a drained
// node does not empty the group.
func (v *view) budget(makesRoom bool) int {
	spare := v.ready() + len(v.leaving) - v.floor()
	if makesRoom {
		spare = max(spare, max(1, v.group.Desired/inFluxShare)-v.inFlux())
	}
	return max(0, min(spare, len(v.leaving)))
}

// unblock gives up one unhealthy instance whose replacement finds no node, if its
// own node can take the replacement once it is gone. What serves stays until
// there is room.
func (v *view) unblock(t *fsm.Template) {
	if v.budget(true) == 0 || v.awaitsOtherChecks() {
		return
	}
	for k, i := range v.leaving {
		p := v.fleet.named[i.Node]
		if sick(i) && p != nil && v.fleet.allows(v.group, p) && p.barred(v.group, t) == "" {
			v.leaving = slices.Delete(slices.Clone(v.leaving), k, k+1)
			v.stop([]*fsm.Instance{i}, "unhealthy, and its replacement needs the capacity")
			return
		}
	}
}

// newLaunch returns a placement on a node that this pass has chosen.
func (v *view) newLaunch(node string) fsm.Launch {
	l := fsm.Launch{ID: v.NewID(), Node: node}
	if v.fleet.state.Level() >= fsm.LevelSafeguards {
		l.ChosenAt = v.fleet.state.Revision()
	}
	return l
}

// launch completes a command that launches a side's instances where they were placed, and adds it.
func (v *view) launch(s *side, p Placement, c fsm.LaunchInstances) {
	nodes := append(v.out.Placement.Nodes, p.Nodes...)
	if v.out.Placement.Unplaced == 0 {
		v.out.Placement = p
	}
	v.out.Placement.Nodes = nodes
	if len(p.Nodes) == 0 {
		return
	}
	for _, node := range p.Nodes {
		c.Launches = append(c.Launches, v.newLaunch(node))
		v.bindVolumes(node)
	}
	v.out.Launches += len(c.Launches)
	v.out.Trial = v.out.Trial || c.Trial
	if c.Replaces {
		v.out.Replacements += len(c.Launches)
	}
	c.Group, c.Term, c.Cause = v.group.Name, v.Term, shorten(c.Cause)
	if s == &v.baseline {
		c.BaselineOf = v.rollout.ID
	}
	if v.hasRollouts() {
		c.Release = s.release
	} else if s == &v.old && v.fleet.state.Level() >= fsm.LevelTruth {
		c.Template, c.Version = s.release.Template, s.release.Version
	}
	v.out.Commands = append(v.out.Commands, c)
}

// cause says why n instances are launched, and whether they make up for
// others: for leaving ones, or for ones that ended by themselves since the
// group last got its size.
func (v *view) cause(s *side, n int, trial bool) (replaces bool, text string) {
	if b := s.backoff; trial {
		return true, fmt.Sprintf("trial launch after %s in a row; last failure: %s", format.Count(b.Failures, "failure"), cmp.Or(b.Reason, "reason unknown"))
	}
	if s == &v.baseline {
		return false, "baseline for the canaries of " + v.own.release.String()
	}
	if s == &v.own && v.updating {
		return true, "rolls out " + s.release.String()
	}
	if len(v.leaving) > 0 {
		return true, v.leaveCause()
	}
	sized := later(v.group.CreatedAt, v.group.LastScaledAt)
	var newest *fsm.Instance
	for _, i := range v.ended {
		isReplaced := i.State != fsm.Stopped || v.stopsFirst()
		if isReplaced && i.Since.After(sized) && (newest == nil || i.Since.After(newest.Since)) {
			newest = i
		}
	}
	if newest != nil {
		return true, fmt.Sprintf("replaces terminated instances; most recent (%s): %s", newest.State, cmp.Or(newest.Reason, "reason unknown"))
	}
	return false, fmt.Sprintf("desired is %d, %s missing", v.group.Desired, format.Count(n, "instance"))
}

// leaveCause says why instances leave.
func (v *view) leaveCause() string {
	var unhealthy int
	var nodes, causes []string
	for _, i := range v.leaving {
		switch {
		case sick(i):
			unhealthy++
		case !slices.Contains(nodes, i.Node):
			nodes = append(nodes, i.Node)
		}
	}
	if unhealthy > 0 {
		causes = append(causes, "replaces "+format.Count(unhealthy, "unhealthy instance"))
	}
	if len(nodes) > 0 {
		causes = append(causes, "moves instances off "+listed(nodes))
	}
	return strings.Join(causes, " and ")
}

// retire drains leaving instances whose replacements are healthy.
func (v *view) retire() {
	cause := v.leaveCause()
	v.stop(take(&v.leaving, v.budget(false), v.leaverOrder), cause+"; enough other instances are healthy")
}

// forget removes rows of ended instances: all but the newest few, and all that
// are old. The newest failures stay longer, for their logs. Rows that a back-off, a rollout, the launch rate, rebalancing or a claim on capacity still count stay.
func (v *view) forget() {
	newest := slices.SortedFunc(slices.Values(v.ended), func(a, b *fsm.Instance) int {
		return cmp.Or(b.Since.Compare(a.Since), cmp.Compare(b.ID, a.ID))
	})
	gaps := v.gapEvidence()
	failed := those(newest, hasFailed)
	failed = failed[:min(len(failed), v.Limits.KeepEnded)]
	failed = those(failed, func(i *fsm.Instance) bool { return v.fleet.now.Sub(i.Since) <= v.Limits.KeepFailedFor })
	successors, _ := pairSuccessors(failed, v.all) // without them, a failure would seem unreplaced

	var gone []*fsm.Instance
	for k, i := range newest {
		if slices.Contains(failed, i) || slices.Contains(successors, i) {
			continue
		}

		needed := v.own.backoff.evidence[i.ID] || v.old.backoff.evidence[i.ID] || v.isJudged(i) && hasFailed(i) ||
			v.fleet.now.Sub(i.LaunchedAt) < v.Limits.LaunchWindow
		old := v.fleet.now.Sub(i.Since) > v.Limits.KeepEndedFor
		if (old || (k >= v.Limits.KeepEnded && !needed)) && !v.isHarmEvidence(i) && !gaps[i.ID] && !v.isFailedMove(i) {
			gone = append(gone, i)
		}
	}
	for chunk := range slices.Chunk(gone, idsPerCommand) {
		v.out.Commands = append(v.out.Commands, fsm.ForgetInstances{Instances: ids(chunk)})
	}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
