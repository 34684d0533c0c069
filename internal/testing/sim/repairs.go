package sim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// Failure is a way in which an agent or an instance fails.
type Failure string

// The failures.
const (
	Works     Failure = "works"
	Dead      Failure = "dead"
	Frozen    Failure = "frozen"
	Slow      Failure = "slow"
	Returning Failure = "returning"
)

// Repair is a long fault of an instance and of its node's agent at once.
type Repair struct{ Agent, Instance Failure }

// Repairs lists the product of the failures of both.
func Repairs() (list []Repair) {
	failures := []Failure{Works, Dead, Frozen, Slow, Returning}
	for _, agent := range failures {
		for _, instance := range failures {
			list = append(list, Repair{Agent: agent, Instance: instance})
		}
	}
	return list[1:]
}

const (
	// startUpTime is how long an instance of repairedGroup fails its checks after its launch.
	startUpTime = 12 * time.Second
	// repairTime is how long the fault lasts, and absenceTime how long one that returns.
	repairTime  = 70 * time.Second
	absenceTime = 20 * time.Second
	// noticeTime is how long an instance must have served before the cluster has to know.
	noticeTime = 10 * time.Second
	// deadMachineTime is how soon the replacement for a dead machine's instance must be launched.
	deadMachineTime = 15 * time.Second
)

// repairedGroup is the group that a [Repair] hits. It is at its maximum, and no client, policy or rollout changes it.
func repairedGroup() fsm.Group {
	return fsm.Group{Name: "repaired", Template: "repaired", MinSize: 2, MaxSize: 2, Desired: 2}
}

// runRepair creates the group, injects the fault, and checks that the group is whole again while the fault lasts.
func (w *World) runRepair(ctx context.Context) {
	victim := w.createRepairedGroup(ctx)
	if victim == nil {
		w.violate("liveness", "the group to repair has not started")
		return
	}

	fault, m := w.opt.Repair, w.liveMachine(victim.Node)
	w.log.add("fault", fmt.Sprintf("begin %+v on %s and %s", fault, m.name, victim.ID))

	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { w.failAgent(ctx, m, fault.Agent) })
	wg.Go(func() { w.failInstance(m, victim, fault.Instance) })

	time.Sleep(deadMachineTime)
	isMachineDead := fault.Instance == Dead && (fault.Agent == Dead || fault.Agent == Returning)
	if isMachineDead && !isReplaced(w.committedState(), victim) {
		w.violate("repairs happen", "%s is not replaced %s after its machine has died", victim.ID, deadMachineTime)
	}

	time.Sleep(repairTime - deadMachineTime - time.Second)
	if n := w.countSupervised(w.committedState()); n < repairedGroup().Desired {
		w.violate("repairs happen", "only %d instances serve on nodes that are up, %s after %+v began", n, repairTime, fault)
	}
}

// createRepairedGroup returns one of the group's instances once all have served for a while, or nil.
func (w *World) createRepairedGroup(ctx context.Context) *fsm.Instance {
	g := repairedGroup()
	check := &fsm.HealthCheck{Type: fsm.CheckExec, Command: []string{"/bin/true"}}
	template := fsm.Template{Name: g.Template, Driver: driverName, Command: fsm.SampleCommand, HealthCheck: check}

	ctx, cancel := context.WithTimeout(ctx, setupTime)
	defer cancel()
	for k, c := range []fsm.Command{fsm.PutTemplate{Template: template}, fsm.PutGroup{Group: g}} {
		if w.proposeUntilApplied(ctx, fmt.Sprint("setup-repaired-", k), c) != nil {
			return nil
		}
	}
	time.Sleep(startUpTime + 2*noticeTime)

	var serving []*fsm.Instance
	for _, i := range w.committedState().InstancesOf(g.Name) {
		if i.Serves() {
			serving = append(serving, i)
		}
	}
	if len(serving) < g.Desired {
		return nil
	}
	return serving[w.newRand(9).IntN(len(serving))]
}

// failAgent returns when the agent works again. Its instances run on, and stay reachable.
func (w *World) failAgent(ctx context.Context, m *machine, failure Failure) {
	touches := func(from, to *machine) bool { return from == m || to == m }

	switch failure {
	case Dead:
		m.crash(false)
		time.Sleep(repairTime)
		m.start(ctx)
	case Returning:
		m.stop()
		time.Sleep(absenceTime)
		m.start(ctx)
	case Frozen:
		m.isAgentFrozen.Store(true)
		m.disk.Stall()
		end := w.netFaults.add(func(from, to *machine) Path {
			return Path{CutStreams: touches(from, to), CutPackets: touches(from, to)}
		})
		time.Sleep(repairTime)
		end()
		m.disk.Resume()
		m.isAgentFrozen.Store(false)
	case Slow:
		m.disk.SetLatency(150 * time.Millisecond)
		end := w.netFaults.add(func(from, to *machine) Path {
			if touches(from, to) {
				return Path{Delay: 200 * time.Millisecond, Jitter: 200 * time.Millisecond}
			}
			return Path{}
		})
		time.Sleep(repairTime)
		end()
		m.disk.SetLatency(0)
	}
}

// failInstance returns when the instance works again, or has ended.
func (w *World) failInstance(m *machine, i *fsm.Instance, failure Failure) {
	switch failure {
	case Dead:
		w.programs.set(i.ID, Dead)
		m.driver.End(i.ID, driver.Exit{Known: true, Code: 3}, "a fault")
	case Frozen, Slow:
		w.programs.set(i.ID, failure)
		time.Sleep(repairTime)
		w.programs.set(i.ID, Works)
	case Returning:
		w.programs.set(i.ID, Frozen)
		time.Sleep(absenceTime)
		w.programs.set(i.ID, Works)
	}
}

// isReplaced reports whether an instance has ended, and its group has launched another.
func isReplaced(s *fsm.State, old *fsm.Instance) bool {
	i, exists := s.Instances.Get(old.ID)
	return (!exists || i.State.Terminal()) && countActive(s, old.Group) >= repairedGroup().Desired
}

// countSupervised counts the instances of repairedGroup that really serve, and whose node is up.
func (w *World) countSupervised(s *fsm.State) (n int) {
	for id, i := range s.InstancesOf(repairedGroup().Name) {
		if i.Serves() && !s.IsOnDownNode(i) && w.programs.hasServedFor(id, 0) {
			n++
		}
	}
	return n
}

// checkRepair checks that an instance which serves leaves only when enough others serve in its place. None of the
// exceptions applies to repairedGroup: it owns no shards, does not stop first, and the leader reaches its instances.
func (inv *invariants) checkRepair(s *fsm.State, old, now *fsm.Instance) {
	leaves := old.State == fsm.Running && now.State != fsm.Running
	if !leaves || now.Group != repairedGroup().Name || !inv.w.programs.hasServedFor(now.ID, noticeTime) {
		return
	}

	if n := inv.w.countSupervised(s); n < repairedGroup().Desired {
		inv.w.violate("repairs keep what serves", "%s became %s at index %d, while only %d others serve: %s", now.ID, now.State, s.Index(), n, now.Reason)
	}
}

// isListedAsResponding reports whether the leader has found that a running instance of a down node responds.
func isListedAsResponding(s *fsm.State, i *fsm.Instance) bool {
	n, exists := s.Nodes.Get(i.Node)
	return exists && i.State == fsm.Running && slices.Contains(n.Responding, i.ID)
}

// countResponding counts the instances of a group that are listed so.
func countResponding(s *fsm.State, group string) (n int) {
	for _, i := range s.InstancesOf(group) {
		if isListedAsResponding(s, i) {
			n++
		}
	}
	return n
}
