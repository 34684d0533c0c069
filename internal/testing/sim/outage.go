package sim

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// The kinds of fault that are only drawn as outages.
const (
	FullDisk     FaultKind = "full disk"
	FailLaunches FaultKind = "the instances of a group end and cannot start"
)

// Outages lists the kinds of fault that [Options.Outage] accepts.
func Outages() []FaultKind {
	return []FaultKind{StallDisk, FullDisk, Isolate, PowerNode, FailLaunches, PowerMajority, KillLeader, WallLeader}
}

// outageTime is how long an outage lasts: long enough for several checks after nameWithin.
const outageTime = nameWithin + 15*time.Second

// outageLength is outageTime, and the time that a wall needs for its restarts.
func (w *World) outageLength() time.Duration {
	if w.opt.Outage == WallLeader {
		return outageTime + time.Duration(w.opt.Nodes-2)*wallRestartGap
	}
	return outageTime
}

// steadyGroup is the group that FailLaunches hits. No client, policy or rollout changes it.
func steadyGroup() fsm.Group {
	return fsm.Group{Name: "steady", Template: "steady", MinSize: 2, MaxSize: 2, Desired: 2}
}

// createSteadyGroup writes steadyGroup and its template.
func (w *World) createSteadyGroup(ctx context.Context) error {
	g := steadyGroup()
	template := fsm.Template{Name: g.Template, Driver: driverName, Command: fsm.SampleCommand}

	err := w.proposeUntilApplied(ctx, "setup-steady-template", fsm.PutTemplate{Template: template})
	if err != nil {
		return err
	}
	return w.proposeUntilApplied(ctx, "setup-steady-group", fsm.PutGroup{Group: g})
}

// groups lists the groups that have real instances in this run.
func (w *World) groups() []fsm.Group {
	list := autoGroups()
	if w.opt.Outage != "" {
		list = append(list, steadyGroup())
	}
	if w.opt.Repair != (Repair{}) {
		list = append(list, repairedGroup())
	}
	if w.opt.Volumes {
		list = append(list, groupWithVolume())
	}
	if w.opt.Sets {
		list = append(list, memberGroups()...)
	}
	if w.service != nil {
		list = append(list, groupWithDurableKeys())
	}
	return list
}

// runOutage injects one long fault under a light load, and checks that the other nodes serve and that status names its effects.
func (w *World) runOutage(ctx context.Context) {
	// The clients and the check end before the fault does, so they never see its recovery.
	load, cancel := context.WithTimeout(ctx, w.outageLength()-time.Second)
	defer cancel()

	var wg sync.WaitGroup
	wg.Go(func() { w.newLoadClient(w.opt.Clients).run(load) })
	if w.opt.Keyspace {
		wg.Go(func() { w.newKeyClient(keyClients).run(load) })
	}
	wg.Go(func() { w.pushMetrics(load) })
	wg.Go(func() { w.watchStatus(load, w.outageTroubles) })
	wg.Go(func() { w.watchService(load) })

	w.injectFaults(ctx, []Fault{w.drawOutage(w.newRand(3))})
	wg.Wait()
}

func (w *World) drawOutage(rng *rand.Rand) Fault {
	return Fault{Kind: w.opt.Outage, For: w.outageLength(), Pick: uint64(rng.Uint32()), Variant: uint64(rng.Uint32()), OnLeader: rng.IntN(3) == 0}
}

// failLaunches ends the instances of steadyGroup, and lets no new one start for the fault's duration.
func (i *injection) failLaunches() {
	i.w.launchesFail.Store(true)
	defer i.w.launchesFail.Store(false)

	for _, m := range i.w.allMachines() {
		for _, instance := range m.runningInstances() {
			if instance.Group == steadyGroup().Name {
				m.driver.End(instance.ID, driver.Exit{Known: true, Code: 3}, "a fault")
			}
		}
	}
	i.hold()
}
