package scaling

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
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

	// displacesOn are the nodes on which instances of other groups stop for this one.
	displacesOn []string
}

// Commands are all commands of the plan, in order.
func (p Plan) Commands() []fsm.Command {
	var list []fsm.Command
	for _, g := range p.Groups {
		list = append(list, g.Commands...)
	}
	return list
}

// targets are the nodes that the plan launches instances on.
func (p Plan) targets() []string {
	var list []string
	for _, g := range p.Groups {
		list = append(list, g.Placement.Nodes...)
		list = append(list, g.RunNodes...)
		list = append(list, g.displacesOn...)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// Plan compares what runs with what is wanted, for every group, and returns
// the commands that bring them together. It is pure but for NewID.
func (p Planner) Plan(s *fsm.State, now time.Time) Plan {
	p.Limits = p.Limits.withDefaults()
	var out Plan
	views := p.prepare(NewFleet(s, now, p.Avoid))
	commands := 0
	for k, v := range views {
		if commands >= p.Limits.MaxCommands {
			out.More = true
			views = views[:k]
			break
		}
		v.planLaunches()
		commands += len(v.out.Commands)
	}

	for _, v := range views {
		if !v.isSettled { // a watch's old instance has the lowest claim on capacity
			v.runControl()
		}
		out.Wake = sooner(out.Wake, v.out.Wake)
		out.Groups = append(out.Groups, v.out)
	}
	return out
}

// prepare plans the stops of all groups, and reserves capacity for their launches. It returns the groups in
// the order in which they get what is left: by priority, then by name.
func (p Planner) prepare(f *Fleet) []*view {
	views := make([]*view, 0, f.state.Groups.Len())
	for _, g := range f.state.Groups.All() {
		v := newView(f, g, p)
		v.planStops()
		views = append(views, v)
	}

	slices.SortStableFunc(views, func(a, b *view) int { return b.group.Priority - a.group.Priority })
	reserveCapacity(f, views)
	return views
}

// planStops is the first half of a group's plan. Stops come before launches: at the maximum size, and on
// a full fleet, they make the capacity.
func (v *view) planStops() {
	v.stopForMove()

	switch {
	case v.rollBackExpiredLoad(): // the next pass plans for the earlier volumes
		v.isSettled = true
	case v.group.Deleting:
		v.remove()
		v.isSettled = true
	case v.isHeld(): // the old release holds the whole size meanwhile
		v.old.want, v.old.keep = v.group.Desired, v.group.Desired
		v.own.want = 0
		if v.perNode == nil {
			v.trim()
		}
	case v.conclude(): // the next pass plans for what follows
		v.isSettled = true
	case v.watch():
		v.isSettled = true
	case v.perNode != nil: // it chooses stops and launches together
	default:
		v.trim()
		v.retireSpares()
	}
}

// planLaunches is the second half of a group's plan.
func (v *view) planLaunches() {
	switch {
	case v.isSettled:
	case v.isHeld():
		v.awaitStart()
	case v.perNode != nil:
		v.perNode.planWithReserved()
		v.advance()
		v.forget()
	default:
		v.fill(&v.own)
		v.makeCapacity()
		v.fill(&v.old)
		v.fill(&v.baseline)
		v.retire()
		v.advance()
		v.spread()
		v.forget()
	}
	v.placeVolumesForFiles()
	v.planRuns()
}

// sooner is the earlier of two times, where zero means never.
func sooner(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}
