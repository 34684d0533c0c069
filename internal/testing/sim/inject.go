package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// injectFaults carries out a schedule and returns when every fault is over.
func (w *World) injectFaults(ctx context.Context, schedule []Fault) {
	began := time.Now()
	var wg sync.WaitGroup
	defer wg.Wait()
	for k, f := range schedule {
		if pause(ctx, time.Until(began.Add(f.At))) != nil {
			return
		}
		wg.Go(func() {
			i := &injection{w: w, f: f, ctx: ctx, rng: rand.New(rand.NewPCG(f.Variant, uint64(k)))}
			w.log.add("fault", "begin "+f.String())
			i.inject()
			w.log.add("fault", "end   "+string(f.Kind)+i.notes)
			w.mu.Lock()
			w.stats.Faults++
			w.mu.Unlock()
		})
	}
}

// injection is one fault under way. The end of the load does not interrupt it, so
// most of its calls use the background context.
type injection struct {
	w     *World
	f     Fault
	ctx   context.Context
	rng   *rand.Rand
	notes string
}

// hold waits for the duration of the fault.
func (i *injection) hold() { time.Sleep(i.f.For) }

// note adds a detail to the log line about the fault.
func (i *injection) note(format string, args ...any) { i.notes += ": " + fmt.Sprintf(format, args...) }

// target returns the running machine that the fault hits, or nil.
func (i *injection) target(leader bool) *machine {
	if i.f.Node != "" {
		i.note("%s", i.f.Node)
		return i.w.liveMachine(i.f.Node)
	}
	if leader || i.f.OnLeader {
		if m := i.w.leader(); m != nil {
			i.note("%s, the leader", m.name)
			return m
		}
	}
	live := i.w.liveMachines()
	if len(live) == 0 {
		return nil
	}
	m := live[i.f.Pick%uint64(len(live))]
	i.note("%s", m.name)
	return m
}

// inject begins the fault, waits for its duration, and ends it.
func (i *injection) inject() {
	switch i.f.Kind {
	case KillNode, KillLeader, PowerNode, Renumber:
		i.restart()
	case PowerAll, PowerMajority:
		i.powerFailure()
	case StopNode:
		if m := i.target(false); m != nil {
			m.stop()
			i.hold()
			m.start(context.Background())
		}
	case RollAll:
		i.rollingRestart()
	case Isolate, IsolateLeader, Split, OneWay, Ring, GossipCut, RaftCut, SlowNet, LossyNet:
		i.degradeNetwork()
	case SlowDisk, StallDisk, FullDisk, Freeze:
		i.degradeDisk()
	case SlowReads, FailingReads, FlippedBits:
		i.degradeReads()
	case WallLeader, WallFollower:
		i.wall()
	case FailLaunches:
		i.failLaunches()
	case AddNode, RemoveNode:
		i.changeMembership()
	default:
		i.operate()
	}
}

// restart crashes one node, and starts it again after the fault's duration.
func (i *injection) restart() {
	m := i.target(i.f.Kind == KillLeader)
	if m == nil {
		return
	}
	m.crash(i.f.Kind == PowerNode)
	if i.f.Kind == Renumber && i.w.mayRenumber(m) {
		m.renumber()
		i.w.netFaults.apply()
		i.note("now at %s", m.addr())
	}
	i.hold()
	m.start(context.Background())
}

// mayRenumber reports whether a machine may change its address. Half of the
// founders keep theirs, because all nodes are configured to join those addresses.
func (w *World) mayRenumber(m *machine) bool {
	moved := 0
	for _, o := range w.allMachines() {
		o.mu.Lock()
		if o != m && o.addressChanges > 0 {
			moved++
		}
		o.mu.Unlock()
	}
	return moved < w.opt.Nodes/2
}

// powerFailure cuts the power of many machines at once. Their disks keep what was
// durable.
func (i *injection) powerFailure() {
	live := i.w.liveMachines()
	i.rng.Shuffle(len(live), func(i, j int) { live[i], live[j] = live[j], live[i] })
	if i.f.Kind == PowerMajority {
		live = live[:min(len(live), i.w.opt.Nodes/2+1)]
	}
	var wg sync.WaitGroup
	for _, m := range live {
		i.note("%s", m.name)
		pause := time.Duration(i.rng.Int64N(int64(time.Second)))
		wg.Go(func() {
			m.crash(true)
			time.Sleep(i.f.For + pause)
			m.start(context.Background())
		})
	}
	wg.Wait()
}

// rollingRestart stops and starts all nodes, one after the other.
func (i *injection) rollingRestart() {
	for _, m := range i.w.liveMachines() {
		m.stop()
		time.Sleep(i.f.For / 4)
		m.start(context.Background())
		time.Sleep(i.f.For / 2)
	}
}

// degradeNetwork cuts, delays or loses traffic on some paths.
func (i *injection) degradeNetwork() {
	cut := simnet.Path{CutStreams: true, CutPackets: true}
	bad := cut
	affected := func(from, to *machine) bool { return true }
	switch i.f.Kind {
	case Isolate, IsolateLeader:
		m := i.target(i.f.Kind == IsolateLeader)
		affected = func(from, to *machine) bool { return from == m || to == m }
	case Split:
		side := map[*machine]bool{}
		for _, m := range i.w.allMachines() {
			side[m] = i.rng.IntN(2) == 0
		}
		affected = func(from, to *machine) bool { return side[from] != side[to] }
	case OneWay:
		m, out := i.target(false), i.f.Variant%2 == 0
		affected = func(from, to *machine) bool { return out && from == m || !out && to == m }
	case Ring:
		n := len(i.w.allMachines())
		affected = func(from, to *machine) bool { d := (from.num - to.num + n) % n; return d != 1 && d != n-1 }
	case GossipCut:
		bad = simnet.Path{CutPackets: true}
		affected = i.pathsOfOneOrAll()
	case RaftCut:
		bad = simnet.Path{CutStreams: true}
		affected = i.pathsOfOneOrAll()
	case SlowNet:
		bad = simnet.Path{Delay: time.Duration(i.rng.IntN(60)) * time.Millisecond, Jitter: time.Duration(1+i.rng.IntN(60)) * time.Millisecond}
		affected = i.pathsOfOneOrAll()
	case LossyNet:
		bad = simnet.Path{Loss: 0.1 + 0.4*i.rng.Float64()}
	}
	end := i.w.netFaults.add(func(from, to *machine) simnet.Path {
		if affected(from, to) {
			return bad
		}
		return simnet.Path{}
	})
	i.hold()
	end()
}

// pathsOfOneOrAll returns a filter for the paths of one node, or for all paths.
func (i *injection) pathsOfOneOrAll() func(from, to *machine) bool {
	if i.rng.IntN(2) == 0 {
		i.note("all paths")
		return func(_, _ *machine) bool { return true }
	}
	m := i.target(false)
	return func(from, to *machine) bool { return from == m || to == m }
}

// degradeDisk makes the disk of one node slow, stalls it, or fills it.
func (i *injection) degradeDisk() {
	m := i.target(false)
	if m == nil {
		return
	}
	switch i.f.Kind {
	case SlowDisk:
		m.disk.SetLatency(time.Duration(5+i.rng.IntN(150)) * time.Millisecond)
		i.hold()
		m.disk.SetLatency(0)
	case StallDisk:
		m.disk.Stall()
		i.hold()
		m.disk.Resume()
	case FullDisk:
		m.disk.SetFull(true)
		i.hold()
		m.disk.SetFull(false)
	case Freeze:
		m.disk.Stall()
		end := i.w.netFaults.add(func(from, to *machine) simnet.Path {
			return simnet.Path{CutStreams: from == m || to == m, CutPackets: from == m || to == m}
		})
		i.hold()
		end()
		m.disk.Resume()
	}
}

// changeMembership adds a node, or replaces a node by a new one.
func (i *injection) changeMembership() {
	if len(i.w.allMachines()) >= maxMachines {
		return
	}
	peers := i.w.laterPeers()
	m := i.w.addMachineWith(func(m *machine) {
		m.nonVoter = i.f.Variant%3 == 0 && i.f.Kind == AddNode
		m.laterPeers = peers
	})
	i.note("%s joins", m.name)
	i.w.netFaults.apply()
	m.start(context.Background())
	if i.f.Kind == AddNode {
		return
	}
	i.hold()
	// While the outcome of a removal is unknown, no other node is removed.
	if old := i.target(false); old != nil && old != m && !i.w.removalPending.Load() {
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		defer cancel()
		i.note("%v", i.w.removeMember(ctx, old))
	}
}

// laterPeers returns the gossip addresses of the members that are no founders, or have changed their address.
func (w *World) laterPeers() (peers []string) {
	for _, m := range w.allMachines() {
		m.mu.Lock()
		if !m.retired && (m.num > w.opt.Nodes || m.addressChanges > 0) {
			peers = append(peers, m.ip+":7702")
		}
		m.mu.Unlock()
	}
	return peers
}

// removeMember removes a node from the cluster for good. While the outcome is
// unknown the machine counts as retired; finishRemoval repeats the request.
func (w *World) removeMember(ctx context.Context, m *machine) error {
	err := error(fsm.Errorf(fsm.Unavailable, "node", m.name, "cannot be removed: no other node runs"))
	m.setRetired(true)
	for _, o := range w.liveMachines() {
		c, _ := o.process()
		if o == m || c == nil {
			continue
		}
		err = c.RemoveMember(ctx, m.name, true)
		break
	}
	switch fsm.KindOf(err) {
	case "", fsm.NotFound:
		m.crash(true) // the machine is taken away
		return nil
	case fsm.Conflict:
		m.setRetired(false)
	default:
		w.removalPending.Store(true)
	}
	return err
}

// remaining lists the machines that were not removed.
func (w *World) remaining() []*machine {
	var list []*machine
	for _, m := range w.allMachines() {
		if !m.isRetired() {
			list = append(list, m)
		}
	}
	return list
}

// operate carries out the faults that need a running node: requests of an
// operator, and failures of instances.
func (i *injection) operate() {
	m := i.target(false)
	if m == nil {
		return
	}
	c, _ := m.process()
	ctx, cancel := context.WithTimeout(fsm.WithActor(context.Background(), "operator"), opTimeout)
	defer cancel()
	switch i.f.Kind {
	case Transfer:
		if c != nil {
			i.note("%v", c.TransferLeadership(ctx, ""))
		}
	case DrainNode:
		if c != nil {
			_, err := c.Propose(ctx, fsm.DrainNode{Node: m.name, Drain: true, Reason: "a fault"})
			i.note("%v", err)
		}
		i.hold()
		err := i.w.proposeUntilApplied(ctx, fmt.Sprintf("undrain-%d", i.f.At), fsm.DrainNode{Node: m.name})
		i.note("%v", err)
	case EndInstance, UnhealthyInstance:
		i.failInstance(m)
	case NewVersion:
		i.updateGroup()
	}
}

// updateGroup gives one of the groups a new version of its template. Every second version
// of the first group cannot start, once the group has one to go back to.
func (i *injection) updateGroup() {
	list := autoGroups()
	g := list[i.f.Variant%uint64(len(list))]
	if i.w.opt.Stages {
		addStages(&g, i.w.opt.Seed)
	}
	if i.w.opt.Leaks {
		g.Update.Bake = new(fsm.Duration(time.Second))
		g.Update.Watch = new(fsm.Duration(watchTime))
	}
	for _, t := range autoTemplates() {
		if t.Name == g.Template {
			t.Labels = map[string]string{"release": i.f.At.String()}
			if i.w.opt.Leaks {
				t.Args = []string{leakyVersion}
			}
			if i.w.opt.Migrations {
				addMigration(&t, fmt.Sprint(g.Name, "-", i.f.At))
			}
			if g.Name == list[0].Name && i.f.Pick%2 == 0 && i.w.hasGoodVersion(g.Name) {
				t.Args = []string{brokenVersion}
			}
			i.note("%s: %v", g.Name, i.w.proposeUntilApplied(context.Background(), fmt.Sprintf("release-%d", i.f.At), fsm.PutTemplate{Template: t}))
		}
	}
	i.note("%v", i.w.proposeUntilApplied(context.Background(), fmt.Sprintf("update-%d", i.f.At), fsm.PutGroup{Group: g, KeepDesired: true}))
}

// brokenVersion is the argument of a version that cannot start.
const brokenVersion = "broken"

// hasGoodVersion reports whether the leader knows a version that a group can go back to.
func (w *World) hasGoodVersion(group string) bool {
	m := w.leader()
	if m == nil {
		return false
	}
	r := m.stateOrEmpty().LastRollout(group)
	return r != nil && (r.State == fsm.RolloutSucceeded || !r.From.IsZero())
}

// failInstance ends an instance of a machine, or makes it fail its health checks.
func (i *injection) failInstance(m *machine) {
	list, err := m.driver.List(i.ctx)
	if err != nil || len(list) == 0 {
		return
	}
	id := list[i.f.Variant%uint64(len(list))].ID
	i.note("%s", id)
	if i.f.Kind == EndInstance {
		m.driver.End(id, driver.Exit{Known: true, Code: 3}, "a fault")
		return
	}
	i.w.launches.setUnhealthy(id, true)
	i.hold()
	i.w.launches.setUnhealthy(id, false)
}
