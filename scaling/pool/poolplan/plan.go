// Package poolplan decides how many nodes each pool needs. It is pure: a state goes in, and decisions come out.
//
// A pool grows for instances and shard replicas that find no node, for its spare capacity and for its minimum. It
// loses a node whose work has fitted on the others for removeAfter. Both are judged by running the placement of
// package scaling and the replica planner of package sharding on a fleet with more or fewer nodes, so the planner
// asks for no node that they would not use, and removes none that they would miss.
package poolplan

import (
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/sharding"
)

// lossWindow is how long a node outside of pools counts as one of several that are down.
const lossWindow = 10 * time.Minute

// Input is what a plan is made from.
type Input struct {
	State *fsm.State
	Now   time.Time
	// Alive reports false for a node that the leader suspects; nil suspects none.
	Alive func(node string) bool
	// Keep has the nodes that must stay, each with why.
	Keep map[string]string
	// Memory has what the nodes' stores report; nil for no limits.
	Memory map[string]sharding.NodeMemory
}

// Decision is what one pool is to do now.
type Decision struct {
	Pool string
	// From and To count the nodes that are up or on their way, and not being removed.
	From, To int
	// Add has a zone for each machine to request; "" in a pool without zones.
	Add []string
	// Drain and Undrain are IDs of machines.
	Drain, Undrain []string
	// Reasons explain the changes.
	Reasons []string
	// Waiting says why the pool does not grow or shrink although it should. It has no figures that follow the load or
	// the clock, because it is replicated whenever it changes.
	Waiting []string
	// AtMax is the first thing that waits because the pool has its max of machines, or "".
	AtMax string
	// UnneededSince is to be stored in the pool's status.
	UnneededSince map[string]time.Time
	// Wake is when to plan again at the latest; zero for no need.
	Wake time.Time
}

// Changes reports whether the decision adds, drains or undrains a machine.
func (d *Decision) Changes() bool { return len(d.Add)+len(d.Drain)+len(d.Undrain) > 0 }

// planner makes one plan. The pools share the sketch, so that no two of them grow for the same instance, or each
// removes a node for the same free capacity.
type planner struct {
	Input
	sketch *scaling.Sketch
	pools  []*pool
	// coming are the nodes that are in the sketch but take no instances yet.
	coming []string
	// unmet are the instances for which no pool adds a node.
	unmet []scaling.Demand
	// smallest is the least that an instance reserves.
	smallest fsm.Resources
	// work and layout are read when they are first needed.
	work   func() nodeWork
	layout func() layout
}

// Plan returns a decision for each pool, in the order of their names.
func Plan(in Input) []Decision {
	if in.State.NodePools.Len() == 0 {
		return nil
	}

	p := &planner{Input: in, sketch: scaling.NewSketch(in.State, in.Now), smallest: smallestInstance(in.State)}
	p.work = sync.OnceValue(func() nodeWork { return readWork(in.State, in.Now) })
	p.layout = sync.OnceValue(func() layout { return planLayout(in.State, in) })
	for _, row := range in.State.NodePools.All() {
		p.pools = append(p.pools, newPool(in, row))
	}

	p.grow()
	for _, node := range p.coming {
		p.sketch.Close(node)
	}
	p.shrink()

	losses := p.lateLosses()
	decisions := make([]Decision, len(p.pools))
	invitations := max(0, fsm.MaxMachinesOnTheirWay-in.State.MachinesOnTheirWay())
	for n, pl := range p.pools {
		pl.limitRequests(in.Now, losses+pl.down > 1, invitations)
		invitations -= len(pl.out.Add)
		decisions[n] = pl.decision()
	}
	return decisions
}

// lateLosses counts the nodes outside of pools that have gone down a short while ago.
func (p *planner) lateLosses() (count int) {
	for name, n := range p.State.Nodes.All() {
		if n.State == fsm.NodeStateDown && p.Now.Sub(n.Since) < lossWindow && !p.State.PoolMachines.Has(name) {
			count++
		}
	}
	return count
}

// suspect returns a node that does not respond although the state does not call it down, or "".
func (p *planner) suspect() string {
	for name, n := range p.State.Nodes.All() {
		if n.State == fsm.NodeStateReady && !p.isAlive(name) {
			return name
		}
	}
	return ""
}

func (in Input) isAlive(node string) bool { return in.Alive == nil || in.Alive(node) }
