package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// Failure is a way in which an agent, an instance, a disk or a link fails.
type Failure string

// The failures.
const (
	Works     Failure = ""
	Dead      Failure = "dead"
	Frozen    Failure = "frozen"
	Slow      Failure = "slow"
	Returning Failure = "returning"
)

var failures = []Failure{Works, Dead, Frozen, Slow, Returning}

// Repair is a long fault of an instance, of its node's agent and disk, and of any link, all at once.
type Repair struct {
	Agent, Instance, Disk, Link Failure
	// Wire is where Link fails.
	Wire Wire
}

// Repairs lists the product of the failures of all parts, but for the one in which everything works.
func Repairs() (list []Repair) {
	links := []Repair{{}}
	for _, wire := range Wires() {
		for _, failure := range failures[1:] {
			links = append(links, Repair{Link: failure, Wire: wire})
		}
	}

	for _, r := range links {
		for _, r.Disk = range failures {
			for _, r.Agent = range failures {
				for _, r.Instance = range failures {
					list = append(list, r)
				}
			}
		}
	}
	return list[1:]
}

// Parts describes the parts that fail.
func (r Repair) Parts() (list []string) {
	names := []string{"agent", "instance", "disk", r.Wire.String()}
	for k, failure := range []Failure{r.Agent, r.Instance, r.Disk, r.Link} {
		if failure != Works {
			list = append(list, fmt.Sprintf("%s=%s", names[k], failure))
		}
	}
	return list
}

// String lists the parts that fail.
func (r Repair) String() string { return strings.Join(r.Parts(), ",") }

// slowPath is what a slow agent or link adds.
var slowPath = simnet.Path{Delay: 200 * time.Millisecond, Jitter: 200 * time.Millisecond}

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
	// slowWrite is how long a slow disk, or a slow agent, takes for a write.
	slowWrite = 150 * time.Millisecond
)

// repairedGroup is the group that a [Repair] hits. It is at its maximum, and no client, policy or rollout changes it.
func repairedGroup() fsm.Group {
	return fsm.Group{Name: "repaired", Template: "repaired", MinSize: 2, MaxSize: 2, Desired: 2}
}

// runRepair creates the group and injects the fault. While that lasts, it checks status, and that the group is whole again.
func (w *World) runRepair(ctx context.Context) {
	victim, leader := w.createRepairedGroup(ctx), w.leader()
	if victim == nil || leader == nil {
		w.violate("liveness", "the group to repair has not started")
		return
	}

	fault, m := w.opt.Repair, w.liveMachine(victim.Node)
	link := w.newLinkFault(fault.Link, fault.Wire, leader)
	w.linkFault.Store(link)
	w.log.add("fault", fmt.Sprintf("begin %s on %s and %s; %s leads", fault, m.name, victim.ID, leader.name))

	if fault.Agent == Returning && fault.Disk == Frozen { // a simulated process cannot be killed when its stop hangs
		m.stop()
	}

	// The clients and the checks end before the fault does, so they never see its recovery.
	during, cancel := context.WithTimeout(ctx, repairTime-opTimeout)
	defer cancel()

	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { w.failAgent(ctx, m, fault.Agent) })
	wg.Go(func() { w.failInstance(m, victim, fault.Instance) })
	wg.Go(func() { m.failDisk(fault.Disk) })
	wg.Go(func() { w.failLink(link) })
	wg.Go(func() { w.newKeyClient(keyClients).run(during) })

	isNodeSound := fault.Agent == Works && fault.Disk == Works
	isOnlyLinkBroken := isNodeSound && link.breaks()
	wg.Go(func() {
		w.watchStatus(during, func([]*machine) []Trouble {
			if isOnlyLinkBroken && link.failure != Returning {
				return []Trouble{{Kind: LinkIsBroken}}
			}
			if fault.Disk == Frozen && fault.Agent == Works && fault.Link == Works { // only the API refuses writes there
				return []Trouble{{DiskIsStalled, m.name}}
			}
			return nil
		})
	})
	if link.breaks() {
		wg.Go(func() { w.writeLargeKeys(during, isNodeSound && !link.touches(leader)) })
	}

	mayLackQuorum := !isNodeSound && link.failure != Works && m != link.from && m != link.to
	// A slow node behind a bad link stays a member, but may get no entries, and so hear of no leader to report to.
	isLinkBad := fault.Link == Slow || fault.Link == Frozen
	cannotReport := fault.Agent == Slow && isLinkBad && (m == link.from || m == link.to)
	if !mayLackQuorum && !cannotReport {
		w.checkRepairHappens(victim)
	}
}

func (w *World) checkRepairHappens(victim *fsm.Instance) {
	fault := w.opt.Repair

	time.Sleep(deadMachineTime)
	isMachineDead := fault.Instance == Dead && (fault.Agent == Dead || fault.Agent == Returning)
	if isMachineDead && !isReplaced(w.committedState(), victim) {
		w.violate("repairs happen", "%s is not replaced %s after its machine has died", victim.ID, deadMachineTime)
	}

	time.Sleep(repairTime - deadMachineTime - time.Second)
	if n := w.countSupervised(w.committedState()); n < repairedGroup().Desired {
		w.violate("repairs happen", "only %d instances serve on nodes that are up, %s after %s began", n, repairTime, fault)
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
		end := w.netFaults.add(func(from, to *machine) simnet.Path {
			return simnet.Path{CutStreams: touches(from, to), CutPackets: touches(from, to)}
		})
		time.Sleep(repairTime)
		end()
		m.disk.Resume()
		m.isAgentFrozen.Store(false)
	case Slow:
		m.disk.SetLatency(slowWrite)
		end := w.netFaults.add(func(from, to *machine) simnet.Path {
			if touches(from, to) {
				return slowPath
			}
			return simnet.Path{}
		})
		time.Sleep(repairTime)
		end()
		m.disk.SetLatency(0)
	}
}

// failDisk returns when the disk works again.
func (m *machine) failDisk(failure Failure) {
	switch failure {
	case Dead:
		m.disk.SetFailure(syscall.EIO)
		time.Sleep(repairTime)
		m.disk.SetFailure(nil)
	case Frozen:
		m.disk.Stall()
		time.Sleep(repairTime)
		m.disk.Resume()
	case Slow:
		m.disk.SetLatency(slowWrite)
		time.Sleep(repairTime)
		m.disk.SetLatency(0)
	case Returning:
		m.disk.SetFailure(syscall.EROFS)
		time.Sleep(absenceTime)
		m.disk.SetFailure(nil)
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

// checkRepair checks that an instance which serves leaves only when enough others serve in its place. repairedGroup owns
// no shards and does not stop first, so the only exception is an instance that the leader could not reach.
func (inv *invariants) checkRepair(s *fsm.State, old, now *fsm.Instance) {
	leaves := old.State == fsm.Running && now.State != fsm.Running
	if !leaves || now.Group != repairedGroup().Name || !inv.w.programs.hasServedFor(now.ID, noticeTime) {
		return
	}

	if far := inv.w.linkFault.Load().cutsOff(now.Node); far != "" && inv.w.checker.leaders[s.Term()] == far {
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
