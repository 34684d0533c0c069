package scaling

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/internal/backoff"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/claims"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/outage"
)

// Planner makes reconcile passes. It holds no state: two planners with the
// same fields and the same input make the same plan, but for the ids.
type Planner struct {
	Limits Limits
	// Term is the leader's; commands carry it.
	Term uint64
	// NewID makes the id of an instance, a ULID.
	NewID func() string
	// InFlight is how many requests an instance has, as far as is known; nil
	// when nothing is.
	InFlight func(instance string) float64
	// Avoid names nodes that get no new instances, and says why.
	Avoid map[string]string
	// Spared are unhealthy instances that keep their place: another node says
	// that they answer (its name is the value), or is still asking ("").
	Spared map[string]string
	// Evidence is what the proxies have measured of canaries, by group.
	Evidence map[string]*Evidence
	// Findings are what the proxies' counts say of the other rollouts and of watches, by group.
	Findings map[string]canary.Finding
	// Problems are those that a status reports of watched groups, by group.
	// AwaitsProblems says that they are not known yet.
	Problems       map[string][]Problem
	AwaitsProblems bool
	// ExpectsNode reports whether a pool will add a node for the instances that a group cannot place; nil for never.
	ExpectsNode func(s *fsm.State, group string) bool

	// outages are the recent failures beneath the groups whose version is being judged.
	outages map[string]outage.Outage
}

// Plan is what one reconcile pass wants done.
type Plan struct {
	Groups []GroupPlan
	// Wake is when the next pass has something to do that no event will
	// announce: the end of a back-off or of a launch window. Zero for never.
	Wake time.Time
	// More says that the pass was cut short by its limit.
	More bool
}

// GroupPlan is the part of a plan that concerns one group. Its commands are to
// be proposed in order; those of different groups are independent.
type GroupPlan struct {
	Group    string
	Commands []fsm.Command
	// Launches, of which Replacements make up for ended or leaving instances,
	// and Drains are numbers of instances.
	Launches, Replacements, Drains int
	Backoff                        Backoff
	// Trial says that the launch is one that the back-off would hold.
	Trial bool
	// Placement is the pass's placement, with its reason when it fell short.
	Placement Placement
	Wake      time.Time
	// RunNodes are the nodes that get runs, or volumes that await files.
	RunNodes []string

	// reliesOn is [group.Decision.ReliesOn].
	reliesOn []string
}

// Backoff is how a group's recent failures hold its next launches back. Failures counts them, and Reason is the newest
// one's. Held launches wait: the next one until Until, and a trial launch until Trial. Both are zero if none waits.
type Backoff = backoff.Backoff

// Commands are all commands of the plan, in order.
func (p Plan) Commands() []fsm.Command {
	var list []fsm.Command
	for _, g := range p.Groups {
		list = append(list, g.Commands...)
	}
	return list
}

// targets are the nodes that must respond for the plan to work, above all those on which it launches instances.
func (p Plan) targets() []string {
	var list []string
	for _, g := range p.Groups {
		list = append(list, g.Placement.Nodes...)
		list = append(list, g.RunNodes...)
		list = append(list, g.reliesOn...)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// Plan compares what runs with what is wanted, for every group, and returns
// the commands that bring them together. It is pure but for NewID.
func (p Planner) Plan(s *fsm.State, now time.Time) Plan {
	pass := p.newPass(s, now)

	// Classify each group's instances, divide its size among its releases, and stop the surplus.
	drafts := planAllStops(pass)

	// Reserve scarce capacity for the strongest claims.
	reserveCapacity(pass, drafts)

	// Launch what is missing, highest priority first.
	var plan Plan
	commands := 0
	for k, d := range drafts {
		if commands >= pass.Limits.MaxCommands {
			plan.More, drafts = true, drafts[:k]
			break
		}
		d.planLaunches()
		commands += len(d.Commands)
	}

	// Watches get the capacity that is left.
	plan.Groups = slices.Grow(plan.Groups, len(drafts))
	for _, d := range drafts {
		d.planControl()
		plan.Groups = append(plan.Groups, d.groupPlan())
		plan.Wake = compare.Sooner(plan.Wake, d.Wake)
	}
	return plan
}

// newPass returns the input of all stages, with a fresh ledger of capacity.
func (p Planner) newPass(s *fsm.State, now time.Time) *group.Pass {
	return &group.Pass{
		State: s, Now: now, Ledger: capacity.NewLedger(s, now, p.Avoid), Limits: withDefaults(p.Limits),
		Term: p.Term, NewID: p.NewID, InFlight: p.InFlight, Avoid: p.Avoid, Spared: p.Spared, ExpectsNode: p.ExpectsNode,
		Evidence: p.Evidence, Findings: p.Findings, Problems: p.Problems, AwaitsProblems: p.AwaitsProblems, Outages: p.outages,
	}
}

// planAllStops begins the plans of all groups. It returns them in the order in which they get capacity: by priority, then by name.
func planAllStops(pass *group.Pass) []*draft {
	drafts := make([]*draft, 0, pass.State.Groups.Len())
	for _, row := range pass.State.Groups.All() {
		d := newDraft(pass, row)
		d.planStops()
		drafts = append(drafts, d)
	}
	slices.SortStableFunc(drafts, func(a, b *draft) int { return b.After.Spec.Priority - a.After.Spec.Priority })
	return drafts
}

// reserveCapacity runs the stage that weighs all groups' claims, and adds its displacements to their plans.
func reserveCapacity(pass *group.Pass, drafts []*draft) {
	groups := make([]*group.Group, len(drafts))
	for k, d := range drafts {
		groups[k] = &d.After
	}
	for k, decision := range claims.Reserve(pass.Ledger, groups) {
		drafts[k].Add(*decision)
	}
}
