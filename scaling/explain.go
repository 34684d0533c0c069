package scaling

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/claims"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/launches"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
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
	// Completed instances have exited with status 0, and are not replaced. It is 1 for a job that has completed.
	Completed int `json:"completed,omitempty"`
	// Suspect instances are unhealthy for their own node, but answer another
	// one, and are not replaced.
	Suspect  int `json:"suspect,omitempty"`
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
	row, err := s.Groups.Lookup(group)
	if err != nil {
		return GroupExplanation{}, err
	}

	d := newDraft(Planner{Limits: lim, NewID: func() string { return "" }, Spared: spared}.newPass(s, now), row)
	g := d.After // as it is before the plan
	e := GroupExplanation{
		Group: group, Desired: row.Desired, Completed: s.Completions(row), Active: g.NumActive(), Draining: len(g.Ending),
		Stalled: g.RolloutIs(fsm.RolloutStalled), Concentration: launches.Concentration(&g),
	}
	e.countInstances(&g)
	e.countDisplaced(&g)
	e.readPlan(&g, planAlone(d))
	e.Sentence = e.sentence(&g)
	return e, nil
}

// planAlone finishes the plan of one group. It plans the other groups' claims only if this one needs capacity.
func planAlone(d *draft) GroupPlan {
	d.planStops()

	g := d.After
	lacksInstances := max(g.Missing(group.Own), g.Missing(group.Old), g.Missing(group.Baseline)) > 0
	if lacksInstances || g.AwaitedRun != nil { // plan the group anew among all others
		drafts := planAllStops(g.Pass)
		reserveCapacity(g.Pass, drafts)
		d = drafts[slices.IndexFunc(drafts, func(other *draft) bool { return other.After.Spec.Name == g.Spec.Name })]
	}

	d.planLaunches()
	return d.groupPlan()
}

// readPlan notes what keeps the missing instances from being launched.
func (e *GroupExplanation) readPlan(g *group.Group, plan GroupPlan) {
	e.Failures, e.LastFailure = plan.Backoff.Failures, plan.Backoff.Reason
	if len(g.Usable[group.Own]) < g.Want[group.Own] {
		e.NextLaunchAt, e.NextTrialAt = plan.Backoff.Until, plan.Backoff.Trial
	}

	e.Unplaced, e.UnplacedReason = plan.Placement.Unplaced, plan.Placement.Reason
	if e.Unplaced > 0 && !g.Spec.EveryNode { // a plan tries only as many as the surge and the launch rate allow
		stillMissing := g.Spec.Desired - e.Active - len(plan.Placement.Nodes)
		e.Unplaced = max(e.Unplaced, stillMissing)
	}
}

// countDisplaced counts the missing instances that were stopped for other groups, and names these groups.
func (e *GroupExplanation) countDisplaced(g *group.Group) {
	var groups []string
	missing := max(0, g.Spec.Desired-e.Active)
	for _, i := range claims.Unreplaced(g, instance.IsDisplaced).Last(missing) {
		groups = append(groups, i.DisplacedBy)
	}

	e.Displaced = len(groups)
	slices.Sort(groups)
	e.DisplacedBy = reason.List(slices.Compact(groups))
}

// countInstances counts the instances by their condition. An instance on a down node counts only as that, and as protected.
func (e *GroupExplanation) countInstances(g *group.Group) {
	e.Protected = g.Instances.Count(func(i *fsm.Instance) bool { return i.Protection.InForce(g.Now) })
	e.OnDownNodes = g.Instances.Count(func(i *fsm.Instance) bool { return i.State.Active() && g.State.IsOnDownNode(i) })

	active := g.Instances.Where(func(i *fsm.Instance) bool { return i.State.Active() && !g.State.IsOnDownNode(i) })
	e.Running = active.Count(func(i *fsm.Instance) bool { return i.State == fsm.Running })
	e.Healthy = active.Serving()
	e.Unhealthy = active.Count(instance.IsSick)
	e.Outdated = active.Count(g.IsOutdated)
	e.Exposed = active.Count(g.IsExposed)
	e.Misplaced = active.Count(func(i *fsm.Instance) bool { return !g.Spec.EveryNode && g.IsMisplaced(i) && !g.IsExposed(i) })
	e.Suspect = active.Count(func(i *fsm.Instance) bool {
		return instance.IsSick(i) && g.Spared[i.ID] != "" && g.Ledger.IsReady(i.Node)
	})
}
