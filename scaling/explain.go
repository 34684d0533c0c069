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

// GroupExplanation says why a group looks as it does.
type GroupExplanation struct {
	Group   string `json:"group"`
	Desired int    `json:"desired"`
	// Active instances are planned, starting or running.
	Active    int `json:"active"`
	Running   int `json:"running"`
	Healthy   int `json:"healthy"`
	Unhealthy int `json:"unhealthy"`
	// Suspect instances are unhealthy for their own node, but answer another
	// one, and are not replaced.
	Suspect int `json:"suspect,omitempty"`
	// Doubted has the same value as Suspect.
	//
	// Deprecated: Use Suspect.
	Doubted  int `json:"doubted,omitempty"`
	Draining int `json:"draining"`
	// OnDownNodes counts the active instances that are kept although their node is down, because they respond or nothing could
	// replace them. They count as neither running nor healthy.
	OnDownNodes int `json:"onDownNodes,omitempty"`
	// Protected instances are spared by a scale-in.
	Protected int `json:"protected,omitempty"`
	// Outdated instances are active ones of another version than the group's.
	Outdated int `json:"outdated,omitempty"`
	// Failures is the number of failures in a row, and LastFailure the reason
	// of the newest. While they hold launches back, NextLaunchAt is when the
	// next may go, and NextTrialAt when one goes to see whether it works again.
	Failures     int       `json:"failures,omitempty"`
	LastFailure  string    `json:"lastFailure,omitempty"`
	NextLaunchAt time.Time `json:"nextLaunchAt,omitzero"`
	NextTrialAt  time.Time `json:"nextTrialAt,omitzero"`
	// Unplaced instances find no node, for the reason given.
	Unplaced       int    `json:"unplaced,omitempty"`
	UnplacedReason string `json:"unplacedReason,omitempty"`
	// Misplaced instances are active ones on nodes that lack the group's node labels.
	Misplaced int `json:"misplaced,omitempty"`
	// Exposed instances are active ones of an internal service that listen on a public address.
	Exposed int `json:"exposed,omitempty"`
	// Displaced is how many missing instances were stopped for other groups, and DisplacedBy names those.
	Displaced   int    `json:"displaced,omitempty"`
	DisplacedBy string `json:"displacedBy,omitempty"`
	// Concentration says that one node has most of the instances, although another could take some; otherwise it is empty.
	Concentration string `json:"concentration,omitempty"`
	// Stalled is set while the group's rollout is stalled.
	Stalled bool `json:"stalled,omitempty"`
	// Sentence is all of it for a human.
	Sentence string `json:"sentence"`
}

// Explain says how a group stands and what it waits for. It works on any
// node's state: it makes the plan that the leader would make, and reads it.
// spared is what [Reconciler.Spared] says on the leader.
func Explain(s *fsm.State, group string, now time.Time, lim Limits, spared map[string]string) (GroupExplanation, error) {
	g, err := s.Groups.Lookup(group)
	if err != nil {
		return GroupExplanation{}, err
	}
	p := Planner{Limits: lim.withDefaults(), NewID: func() string { return "" }, Spared: spared}
	f := NewFleet(s, now, nil)
	before := newView(f, g, p)
	concentration := before.concentration() // before the plan changes the fleet
	plan := p.planOf(f, g)
	e := GroupExplanation{
		Group: group, Desired: g.Desired, Active: before.active(), Draining: len(before.ending),
		Protected: count(before.all, before.isProtected), Failures: plan.Backoff.Failures, LastFailure: plan.Backoff.Reason,
		Unplaced: plan.Placement.Unplaced, UnplacedReason: plan.Placement.Reason, Concentration: concentration,
	}
	e.count(before)
	e.countDisplaced(before)
	if e.Unplaced > 0 && !g.EveryNode { // a plan tries only as many as the surge and the launch rate allow
		e.Unplaced = max(e.Unplaced, e.Desired-e.Active-len(plan.Placement.Nodes))
	}
	e.Stalled = before.rolloutIs(fsm.RolloutStalled)
	if len(before.own.usable) < before.own.want {
		e.NextLaunchAt, e.NextTrialAt = plan.Backoff.Until, plan.Backoff.Trial
	}
	e.Sentence = e.sentence(before, now)
	return e, nil
}

// planOf makes the plan of one group. Only one that lacks instances depends on the claims of the others.
func (p Planner) planOf(f *Fleet, g *fsm.Group) GroupPlan {
	v := newView(f, g, p)
	v.planStops()
	if v.awaitedRun != nil || max(v.missing(&v.own), v.missing(&v.old), v.missing(&v.baseline)) > 0 {
		views := p.prepare(f)
		v = views[slices.IndexFunc(views, func(o *view) bool { return o.group.Name == g.Name })]
	}

	v.planLaunches()
	return v.out
}

func (e *GroupExplanation) countDisplaced(v *view) {
	var groups []string
	displaced := v.unreplaced(isDisplaced)
	missing := max(0, e.Desired-e.Active)
	for _, i := range displaced[max(0, len(displaced)-missing):] {
		e.Displaced++
		groups = append(groups, i.DisplacedBy)
	}

	slices.Sort(groups)
	e.DisplacedBy = listed(slices.Compact(groups))
}

func (e *GroupExplanation) count(v *view) {
	for _, i := range v.all {
		if i.State.Active() && v.fleet.state.IsOnDownNode(i) {
			e.OnDownNodes++
			continue
		}
		if i.State == fsm.Running {
			e.Running++
		}
		if serves(i) {
			e.Healthy++
		}
		if i.State.Active() && v.outdated(i) {
			e.Outdated++
		}
		if i.State.Active() && v.isExposed(i) {
			e.Exposed++
		} else if i.State.Active() && v.isMisplaced(i) && !v.group.EveryNode {
			e.Misplaced++
		}
		if sick(i) {
			e.Unhealthy++
			if v.Spared[i.ID] != "" && v.fleet.ready(i.Node) {
				e.Suspect++
				e.Doubted++
			}
		}
	}
}

func (e *GroupExplanation) sentence(v *view, now time.Time) string {
	parts := []string{fmt.Sprintf("%d of %d running", e.Running, e.Desired)}
	say := func(is bool, format string, args ...any) {
		if is {
			parts = append(parts, fmt.Sprintf(format, args...))
		}
	}
	if e.Running > e.Desired {
		parts[0] = fmt.Sprintf("%d running (%d desired)", e.Running, e.Desired)
	}
	if v.group.Deleting {
		parts[0] = fmt.Sprintf("being deleted; %s left", format.Count(e.Active+e.Draining, "instance"))
	}
	for _, r := range v.fleet.state.LivingRuns(v.group.Name) {
		say(r.First || v.group.Deleting, "%s is %s", r.Title(), r.State)
	}
	irreplaceable := e.OnDownNodes - count(v.all, v.isRetained)
	say(irreplaceable > 0, "%d may still be running on a node that is down", irreplaceable)
	parts = append(parts, v.retentionNotes()...)
	begun := e.Active - e.Running - e.OnDownNodes
	say(begun > 0, "%d starting", begun)
	unknown := e.Running - e.Healthy - e.Unhealthy
	say(unknown > 0, "%d not healthy yet", unknown)
	say(e.Unhealthy > 0, "%d unhealthy", e.Unhealthy)
	say(e.Suspect > 0, "%d of them not replaced because they pass health checks from another node", e.Suspect)
	say(v.isMassFailure && !v.group.Deleting, "most instances fail together, so they are replaced slowly")
	say(e.Outdated > 0 && !v.group.Deleting, "%d to be replaced by %s v%d", e.Outdated, v.group.Template, v.group.Version)
	baking := slices.ContainsFunc(v.own.usable, func(i *fsm.Instance) bool { return serves(i) && !v.baked(i) })
	say(v.stage() > 0, "the new version gets %d%% of the traffic", v.traffic.Share)
	wait := v.bake().String()
	if v.mayOverlap() {
		wait = "up to " + wait
	}
	say(e.Outdated > 0 && baking && v.stage() == 0, "the next one stops once its replacement has been healthy for %s", wait)
	say(v.holdsReplacement(), "replacement waits briefly, because the new version seems to do worse")
	say(v.control != nil, "1 more instance of the old version runs for a comparison")
	say(v.oldIsIll(), "%s", illAsWell)
	say(v.updating && e.Failures > 0 && e.NextLaunchAt.IsZero(), "%s in a row: %s", format.Count(e.Failures, "failure"), cmp.Or(e.LastFailure, "reason unknown"))
	parts = append(parts, v.placementNotes()...)
	say(e.Draining > 0 && !v.group.Deleting, "%d draining", e.Draining)
	stopsFirst := v.whyStopsFirst() + ", a replacement starts once the old instance has terminated"
	say(v.awaitsTermination() && v.volumeWait() == "", "%s", cmp.Or(v.terminationObstacle(), stopsFirst))
	say(e.Protected > 0 && !v.group.Deleting, "%d protected from scale-in and rollouts", e.Protected)
	say(e.Displaced > 0, "%d displaced by %s", e.Displaced, e.DisplacedBy)
	say(e.Unplaced > 0 && e.UnplacedReason != v.volumeWait(), "%d cannot be placed: %s", e.Unplaced, e.UnplacedReason)
	say(v.own.template == nil, "template %s has no version %d", v.group.Template, v.group.Version)
	if !e.NextLaunchAt.IsZero() {
		parts = append(parts, e.waits(now))
	}
	return strings.Join(parts, "; ")
}

// waits says what the back-off holds, until when, and why.
func (e *GroupExplanation) waits(now time.Time) string {
	next := "next launch in " + seconds(e.NextLaunchAt.Sub(now)).String()
	if !e.NextTrialAt.IsZero() && e.NextTrialAt.Before(e.NextLaunchAt) {
		next = fmt.Sprintf("next trial launch in %s, others in %s",
			seconds(max(0, e.NextTrialAt.Sub(now))), seconds(e.NextLaunchAt.Sub(now)))
	}
	return fmt.Sprintf("%s after %s in a row: %s", next, format.Count(e.Failures, "failure"), cmp.Or(e.LastFailure, "reason unknown"))
}

// placementNotes say which instances are on the wrong node.
func (v *view) placementNotes() (notes []string) {
	note := func(n int, text string) {
		if n > 0 && !v.group.Deleting {
			notes = append(notes, fmt.Sprintf("%d %s", n, text))
		}
	}

	if v.dumpWait() != "" {
		return []string{v.dumpWait()}
	}
	if v.volumes != nil {
		return v.volumeNotes()
	}
	if v.perNode != nil {
		drained := count(v.perNode.surplus, v.isOnDrainingNode)
		note(drained, "to be stopped last on a drained node")
		note(len(v.perNode.surplus)-drained, "to be stopped, to leave one on each eligible node")
		if len(v.perNode.slots) == 0 && !v.group.Deleting {
			notes = append(notes, noEligibleNode(v.group))
		}
		return notes
	}

	healthy := those(v.leaving, func(i *fsm.Instance) bool { return !sick(i) && !v.fleet.state.IsOnDownNode(i) })
	note(count(healthy, func(i *fsm.Instance) bool { return !v.fleet.ready(i.Node) }), "to be moved off their node")

	misplaced := those(healthy, func(i *fsm.Instance) bool { return v.fleet.ready(i.Node) && v.isMisplaced(i) })
	exposed := count(misplaced, v.isExposed)
	note(len(misplaced)-exposed, "to be moved to a node that has the group's node labels")
	note(exposed, "on a public address, to be moved to a node with a private one")
	return notes
}
