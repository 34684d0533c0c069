// Package plantest plays a cluster with node pools in simulated time. The state machine, the reconciler's planner and
// the pool planner are the real ones. Machines, agents and the leader's loop are modelled, and never fail.
package plantest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/pool/poolplan"
)

const maxDecisions = 10

// Fleet is a simulated cluster. Its methods panic if the state refuses a command.
type Fleet struct {
	Now time.Time
	// Join is how long a machine takes from its request to joining, Startup an instance from its launch to being
	// healthy, and Stop from its drain to its end.
	Join, Startup, Stop time.Duration

	// Pools and Machines are the rows of the state. Whoever changes them calls [Fleet.Store].
	Pools    []*fsm.NodePool
	Machines []*fsm.PoolMachine
	// Requested counts the machines that were ever requested.
	Requested int

	state *fsm.State
	ids   int
	// next is when a step has something to do although no command has been applied.
	next time.Time
}

// New returns a cluster without nodes.
func New(start time.Time) *Fleet {
	c := fsmtest.New()
	c.Clock = func() time.Time { return start }
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	return &Fleet{Now: start, state: c.State()}
}

// State returns the present state.
func (f *Fleet) State() *fsm.State { return f.state }

// Apply applies commands.
func (f *Fleet) Apply(commands ...fsm.Command) {
	if len(commands) == 0 {
		return
	}

	s, err := f.state.Suppose(f.Now, commands...)
	if err != nil {
		panic(err)
	}
	f.state, f.next = s, f.Now
}

// Store writes Pools and Machines to the state.
func (f *Fleet) Store() {
	f.state, f.next = fsmtest.WithPoolRows(f.state, f.Pools, f.Machines), f.Now
}

// AddNode registers a node, with the process driver unless it has others.
func (f *Fleet) AddNode(n fsm.Node) {
	n.Incarnation, n.PrivateInstances = 1, new(true)
	if n.Drivers == nil {
		n.Drivers = []string{"process"}
	}
	f.Apply(fsm.RegisterNode{Node: n})
}

// AddGroup puts a group and a template of the same name.
func (f *Fleet) AddGroup(g fsm.Group, t fsm.Template) {
	t.Name, g.Template = g.Name, g.Name
	t.Driver, g.MaxSize = cmp.Or(t.Driver, "process"), cmp.Or(g.MaxSize, 1000)
	if t.Driver == "process" {
		t.Command = fsm.SampleCommand
	}
	f.Apply(fsm.PutTemplate{Template: t}, fsm.PutGroup{Group: g})
}

// Request adds a machine that is on its way.
func (f *Fleet) Request(pool, zone string) *fsm.PoolMachine {
	f.Requested++
	m := &fsm.PoolMachine{
		ID: fmt.Sprintf("%s-%d", pool, f.Requested), Pool: pool, Zone: zone,
		State: fsm.PoolMachineCreated, RequestedAt: f.Now, Since: f.Now,
	}
	f.Machines = append(f.Machines, m)
	f.Store()
	return m
}

// Register lets a machine join.
func (f *Fleet) Register(m *fsm.PoolMachine) {
	pool := f.pool(m.Pool)
	f.AddNode(fsm.Node{Name: m.ID, Zone: m.Zone, Labels: pool.Labels, Resources: pool.Resources})
	m.State, m.JoinedAt, m.Since = fsm.PoolMachineJoined, f.Now, f.Now
	f.Store()
}

// SetDraining begins or ends the drain of a machine.
func (f *Fleet) SetDraining(id string, drain bool) {
	m := f.Machines[slices.IndexFunc(f.Machines, func(m *fsm.PoolMachine) bool { return m.ID == id })]
	m.State, m.Since = fsm.PoolMachineJoined, f.Now
	if drain {
		m.State = fsm.PoolMachineDraining
	}

	f.Apply(fsm.DrainNode{Node: id, Drain: drain})
	f.Store()
}

func (f *Fleet) pool(name string) *fsm.NodePool {
	return f.Pools[slices.IndexFunc(f.Pools, func(p *fsm.NodePool) bool { return p.Name == name })]
}

// Paid counts the machines that are not deleted.
func (f *Fleet) Paid() (count int) {
	for _, m := range f.Machines {
		if m.State != fsm.PoolMachineDeleted {
			count++
		}
	}
	return count
}

// Active counts the instances of a group that are planned, starting or running.
func (f *Fleet) Active(group string) (count int) {
	for _, i := range f.state.InstancesOf(group) {
		if i.State.Active() {
			count++
		}
	}
	return count
}

// Step moves the clock and lets everything happen that is due. It returns the pools' decisions, if they were planned.
func (f *Fleet) Step(now time.Time) []poolplan.Decision {
	f.Now = now
	if now.Before(f.next) {
		return nil
	}

	f.next = now.Add(time.Hour)
	f.advanceMachines()
	f.Reconcile()

	decisions := poolplan.Plan(poolplan.Input{State: f.state, Now: now})
	for _, d := range decisions {
		f.carryOut(d)
	}
	return decisions
}

func (f *Fleet) wakeAt(at time.Time) {
	if !at.IsZero() && at.Before(f.next) {
		f.next = at
	}
}

// isDue reports whether a time has come, and asks for a step at it if not.
func (f *Fleet) isDue(at time.Time) bool {
	if at.After(f.Now) {
		f.wakeAt(at)
	}
	return !at.After(f.Now)
}

// Reconcile lets the agents report, and makes one pass of the reconciler.
func (f *Fleet) Reconcile() {
	f.report()

	newID := func() string {
		f.ids++
		return fmt.Sprintf("i-%09d", f.ids)
	}
	plan := scaling.Planner{Term: fsmtest.Term, NewID: newID}.Plan(f.state, f.Now)
	f.wakeAt(plan.Wake)
	f.Apply(plan.Commands()...)
}

func (f *Fleet) report() {
	var commands []fsm.Command
	for id, i := range f.state.Instances.All() {
		var reports []fsm.InstanceReport
		switch {
		case i.State.Terminal(), i.State == fsm.Running:
			continue
		case i.State.Active() && f.isDue(i.LaunchedAt.Add(f.Startup)):
			reports = []fsm.InstanceReport{{ID: id, State: fsm.Starting}, {ID: id, State: fsm.Running, Health: fsm.Healthy}}
		case !i.State.Active() && f.isDue(i.Since.Add(f.Stop)):
			reports = []fsm.InstanceReport{{ID: id, State: fsm.Stopped}}
		default:
			continue
		}
		commands = append(commands, fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: reports})
	}
	f.Apply(commands...)
}

func (f *Fleet) advanceMachines() {
	for _, m := range f.Machines {
		switch {
		case m.IsOnItsWay() && f.isDue(m.RequestedAt.Add(f.Join)):
			f.Register(m)
		case m.State == fsm.PoolMachineDraining && f.isEmpty(m.ID):
			f.Apply(fsm.RemoveNode{Node: m.ID})
			m.State, m.Since = fsm.PoolMachineDeleted, f.Now
			f.Machines = slices.DeleteFunc(slices.Clone(f.Machines), func(old *fsm.PoolMachine) bool {
				return old.State == fsm.PoolMachineDeleted && f.Now.Sub(old.Since) > time.Hour
			})
			f.Store()
		}
	}
}

func (f *Fleet) isEmpty(node string) bool {
	for _, i := range f.state.Instances.All() {
		if i.Node == node && !i.State.Terminal() {
			return false
		}
	}
	return true
}

func (f *Fleet) carryOut(d poolplan.Decision) {
	f.wakeAt(d.Wake)
	for _, zone := range d.Add {
		f.Request(d.Pool, zone)
	}
	for _, id := range d.Drain {
		f.SetDraining(id, true)
	}
	for _, id := range d.Undrain {
		f.SetDraining(id, false)
	}

	status := &f.pool(d.Pool).Status
	if d.Changes() {
		made := fsm.NodePoolDecision{At: f.Now, From: d.From, To: d.To, Reasons: d.Reasons}
		status.Decisions = slices.Insert(status.Decisions[:min(len(status.Decisions), maxDecisions-1)], 0, made)
	}
	if d.Changes() || !maps.EqualFunc(status.UnneededSince, d.UnneededSince, time.Time.Equal) {
		status.UnneededSince = d.UnneededSince
		f.Store()
	}
}
