package group

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
)

// Progress is the result of a stage that advances a rollout or a watch.
type Progress struct {
	// Command is nil if there is nothing to record.
	Command fsm.Command
	// Wake is when the stage may decide otherwise although the state is the same; zero for never.
	Wake time.Time
}

// Decision is the result of a stage that stops or launches instances. A group's plan is the sum of its decisions.
type Decision struct {
	// After is the group once the commands are carried out. It is the input of the next stage.
	After    Group
	Commands []fsm.Command
	// Wake is as in [Progress].
	Wake time.Time

	// The remaining fields are reported by scaling.GroupPlan.
	Placement            capacity.Placement
	Replacements, Drains int
	IsTrial              bool
	RunNodes             []string
	// ReliesOn are further nodes that must respond: those on which instances of other groups stop for this one, and those of
	// the members that work on while this one stops.
	ReliesOn []string
}

// Unchanged returns the decision to do nothing, to which a stage adds its stops and launches.
func Unchanged(g *Group) Decision { return Decision{After: *g} }

// WakeAt asks for a pass at a time, if that time is still to come.
func (d *Decision) WakeAt(t time.Time) { d.Wake = compare.Sooner(d.Wake, d.After.IfAhead(t)) }

// Propose adds commands as they are. It does not change After.
func (d *Decision) Propose(commands ...fsm.Command) { d.Commands = append(d.Commands, commands...) }

// Record puts the progress of a rollout or a watch before all other commands. If a user has changed the rollout
// meanwhile, the state refuses the progress, and the other commands are not proposed.
func (d *Decision) Record(p Progress) {
	d.WakeAt(p.Wake)
	if p.Command != nil {
		d.Commands = slices.Insert(d.Commands, 0, p.Command)
	}
}

// Add appends the decision of the next stage.
func (d *Decision) Add(next Decision) {
	d.After = next.After
	d.Commands = append(d.Commands, next.Commands...)
	d.WakeAt(next.Wake)
	d.addPlacement(next.Placement)
	d.Replacements += next.Replacements
	d.Drains += next.Drains
	d.IsTrial = d.IsTrial || next.IsTrial
	d.RunNodes = append(d.RunNodes, next.RunNodes...)
	d.ReliesOn = append(d.ReliesOn, next.ReliesOn...)
}

// addPlacement collects the nodes of all placements, and keeps the reason of the first one that fell short.
func (d *Decision) addPlacement(p capacity.Placement) {
	nodes := append(d.Placement.Nodes, p.Nodes...)
	if d.Placement.Unplaced == 0 {
		d.Placement = p
	}
	d.Placement.Nodes = nodes
}

// Stop drains instances.
func (d *Decision) Stop(list instance.List, cause string) {
	d.StopWith(list, fsm.StopInstances{Cause: cause})
}

// StopWith drains instances, and moves them to the roster's Ending. It fills in the command's instances and term. It leaves
// out an instance of a member whose turn it is not.
func (d *Decision) StopWith(list instance.List, c fsm.StopInstances) {
	if d.After.Spec.Set != "" {
		list = d.inTurn(list)
	}
	if len(list) == 0 {
		return
	}

	g := &d.After
	c.Term = g.Term
	for _, s := range g.stopsOf(list, c.Cause) {
		for chunk := range slices.Chunk(s.instances, instance.PerCommand) {
			c.Instances, c.Cause = chunk.IDs(), s.cause
			d.Propose(c)
		}
	}
	d.Drains += len(list)

	isStopped := map[*fsm.Instance]bool{}
	for _, i := range list {
		isStopped[i] = true
	}
	stays := func(i *fsm.Instance) bool { return !isStopped[i] }
	for s := range NumSides {
		g.Usable[s] = g.Usable[s].Where(stays)
	}
	g.Leaving = g.Leaving.Where(stays)
	g.Ending = slices.Concat(g.Ending, list)
}

// StopForCapacity drains unprotected instances, and lets reservations count on their capacity.
func (d *Decision) StopForCapacity(list instance.List, c fsm.StopInstances) {
	c.SpareProtected = true
	ending := len(d.After.Ending)
	d.StopWith(list, c)
	d.After.ExpectFreeing(d.After.Ending[ending:])
}

// Launch launches a side's instances on the nodes of a placement. It fills in the command's group, release and launches, and
// ties volumes that have no node yet to the chosen node.
func (d *Decision) Launch(s Side, p capacity.Placement, c fsm.LaunchInstances) {
	d.addPlacement(p)
	if len(p.Nodes) == 0 {
		return
	}

	g := &d.After
	c.Group, c.Term, c.Cause = g.Spec.Name, g.Term, reason.Shorten(c.Cause)
	for _, node := range p.Nodes {
		c.Launches = append(c.Launches, g.NewLaunch(node))
		g.Volumes.Bind(node)
		g.Ledger.KeepOthersOff(g.Spec, node)
	}
	if s == Baseline {
		c.BaselineOf = g.Rollout.ID
	}
	c.Release = g.Sources[s].Release
	d.Propose(c)

	g.Launching += len(p.Nodes)
	d.IsTrial = d.IsTrial || c.Trial
	if c.Replaces {
		d.Replacements += len(p.Nodes)
	}
}
