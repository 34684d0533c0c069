package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
)

// ReshardStep is a point in the course of a reshard; see ADR 58.
type ReshardStep string

// The steps. A reshard ends with one of the last two.
const (
	StepBegun         ReshardStep = "just begun"
	StepCopying       ReshardStep = "copying"
	StepCaughtUp      ReshardStep = "caught up"
	StepSourcesHeld   ReshardStep = "sources held"
	StepTargetsSealed ReshardStep = "targets sealed"
	StepProposed      ReshardStep = "switch proposed"
	StepSwitched      ReshardStep = "just switched"
	StepAborted       ReshardStep = "just aborted"
)

// Victim is the role of the node that a fault hits.
type Victim string

// The roles.
const (
	ClusterLeader Victim = "the cluster's leader"
	SourceLeader  Victim = "a source's leader"
	TargetLeader  Victim = "a target's leader"
)

// Aim is a fault at one step of a reshard. Its kind is [KillNode], [PowerNode] or [Isolate].
type Aim struct {
	Step   ReshardStep
	Victim Victim
	Kind   FaultKind
}

// Aims returns every combination of a step and a victim, with a kind of fault.
func Aims(kind FaultKind) (aims []Aim) {
	for _, step := range []ReshardStep{StepBegun, StepCopying, StepCaughtUp, StepSourcesHeld, StepTargetsSealed, StepProposed, StepSwitched, StepAborted} {
		for _, victim := range []Victim{ClusterLeader, SourceLeader, TargetLeader} {
			aims = append(aims, Aim{step, victim, kind})
		}
	}
	return aims
}

const (
	abortReason = "the simulation asked for it"
	// switchDelay is longer than a hold lasts.
	switchDelay = 2 * time.Second
	// Every so many reshards, the first switch is late, and in a harsh run a victim stays down during longOutage more reshards.
	lateEvery, longOutageEvery, longOutage = 5, 7, 2
)

// moment is a step that a reshard has reached.
type moment struct {
	step ReshardStep
	// state has the reshard under way.
	state *fsm.State
	// source and target are the nodes that take part in the step, if it is between two.
	source, target string
}

// reshardFaults strikes one node in each reshard, so that a majority is left.
type reshardFaults struct {
	w       *World
	isHarsh bool
	active  sync.WaitGroup

	mu       sync.Mutex
	rng      *rand.Rand
	aims     []Aim // that have not hit yet; the first is next
	reshards int
	isArmed  bool
	isLate   bool
	abortAt  ReshardStep // "" for never
	// repair ends a long outage, after reshard number repairAt; nil if there is none.
	repair   func()
	repairAt int
}

func newReshardFaults(w *World, o ReshardOptions) *reshardFaults {
	f := &reshardFaults{w: w, isHarsh: o.Harsh, rng: w.newRand(6001), aims: slices.Clone(o.Aims)}
	f.rng.Shuffle(len(f.aims), func(i, j int) { f.aims[i], f.aims[j] = f.aims[j], f.aims[i] })
	return f
}

// missing returns the aims that have not hit yet.
func (f *reshardFaults) missing() []Aim {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.aims)
}

// arm prepares the faults of the next reshard.
func (f *reshardFaults) arm() {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.reshards++
	f.isLate = f.reshards%lateEvery == 0 || f.w.opt.Bug == BugLateSwitch
	f.isArmed = len(f.aims) > 0 && f.repair == nil
	if f.isArmed && f.aims[0].Step == StepAborted {
		steps := []ReshardStep{StepCopying, StepCaughtUp, StepSourcesHeld, StepTargetsSealed}
		f.abortAt = steps[f.rng.IntN(len(steps))]
	}
}

// disarm keeps an aim that has not hit for the next reshard.
func (f *reshardFaults) disarm() {
	time.Sleep(reshardPoll) // the node that has ended the reshard may not have returned yet

	f.mu.Lock()
	defer f.mu.Unlock()
	f.isArmed, f.abortAt = false, ""
}

// delaysSwitch reports whether the leader is to stall before it proposes a switch.
func (f *reshardFaults) delaysSwitch() bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	isLate := f.isLate
	f.isLate = false
	return isLate
}

// reach does what is planned for a step. The reshard's caller goes on when the victim is gone.
func (f *reshardFaults) reach(at moment) {
	if f.takeAbort(at.step) {
		f.abort(at.state)
	}
	if f.strike(at) {
		time.Sleep(time.Nanosecond) // time passes only when all goroutines wait
	}
}

func (f *reshardFaults) takeAbort(step ReshardStep) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	isDue := f.abortAt == step
	if isDue {
		f.abortAt = ""
	}
	return isDue
}

// abort asks once for the end of the reshard in a state. It may lose the race with the switch.
func (f *reshardFaults) abort(before *fsm.State) {
	m := f.w.leader()
	k, _ := before.Keyspaces.Get(keyspace)
	if m == nil || k == nil || !k.IsResharding() {
		return
	}
	c, _ := m.process()
	if c == nil {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
	defer cancel()
	result, _ := c.Propose(ctx, fsm.AbortReshard{Keyspace: keyspace, Generation: k.Reshard.Generation, Reason: abortReason})
	if after, _ := result.Value.(*fsm.Keyspace); after != nil && after.Reshard.State == fsm.ReshardAborted {
		f.reach(moment{step: StepAborted, state: before})
	}
}

// strike begins the next fault if it aims at a step, and its victim runs.
func (f *reshardFaults) strike(at moment) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isArmed || f.aims[0].Step != at.step {
		return false
	}

	aim := f.aims[0]
	m := f.choose(aim.Victim, at)
	if m == nil {
		return false
	}
	f.isArmed, f.aims = false, f.aims[1:]
	f.w.log.add("fault", fmt.Sprintf("%s: %s, %s: %s", aim.Step, aim.Victim, m.name, aim.Kind))
	f.w.countReshards(ReshardStats{Hits: map[Aim]int{aim: 1}})

	// The shortest faults end before anybody has noticed them.
	wait := between(f.rng, time.Millisecond, 50*time.Millisecond<<f.rng.IntN(8))
	repaired := make(chan struct{})
	if f.isHarsh && f.reshards%longOutageEvery == 0 {
		f.repair, f.repairAt = func() { close(repaired) }, f.reshards+longOutage
	} else {
		close(repaired)
	}

	f.active.Go(func() {
		f.w.disable(m, aim.Kind, func() {
			time.Sleep(wait)
			<-repaired
		})
	})
	return true
}

// choose returns a running machine with a role, or nil. A shard's leader is the cluster's too only if no other fits.
func (f *reshardFaults) choose(victim Victim, at moment) *machine {
	leader := f.w.leader()
	if victim == ClusterLeader {
		return leader
	}

	var others []*machine
	var fallback *machine
	for _, name := range at.shardLeaders(victim) {
		switch m := f.w.liveMachine(name); m {
		case nil:
		case leader:
			fallback = m
		default:
			others = append(others, m)
		}
	}

	if len(others) == 0 {
		return fallback
	}
	return others[f.rng.IntN(len(others))]
}

// shardLeaders returns the nodes that lead the sources, or the targets.
func (at moment) shardLeaders(victim Victim) (nodes []string) {
	switch {
	case victim == SourceLeader && at.source != "":
		return []string{at.source}
	case victim == TargetLeader && at.target != "":
		return []string{at.target}
	}

	k, _ := at.state.Keyspaces.Get(keyspace)
	layout, exists := at.state.ReshardTarget(k)
	if !exists {
		return nil
	}
	name, takesPart := k.Name, k.IsReshardSource
	if victim == TargetLeader {
		name, takesPart = layout.Name, k.Reshard.Fills
	}

	for n, row := range at.state.ReplicasOf(name) {
		if takesPart(n) {
			nodes = append(nodes, at.state.NodeWith(row.Leader))
		}
	}
	return nodes
}

// disable kills a machine's process, cuts its power or isolates it, for as long as a function takes.
func (w *World) disable(m *machine, kind FaultKind, during func()) {
	if kind == Isolate {
		defer w.netFaults.add(func(from, to *machine) simnet.Path {
			return simnet.Path{CutStreams: from == m || to == m, CutPackets: from == m || to == m}
		})()
	} else {
		m.crash(kind == PowerNode)
		defer m.start(context.Background())
	}
	during()
}

// recover waits until the last victim is back, unless its long outage goes on.
func (f *reshardFaults) recover() {
	f.mu.Lock()
	goesOn := f.repair != nil && f.reshards < f.repairAt
	f.mu.Unlock()

	if !goesOn {
		f.end()
	}
}

// end ends the fault under way.
func (f *reshardFaults) end() {
	f.mu.Lock()
	repair := f.repair
	f.repair = nil
	f.mu.Unlock()

	if repair != nil {
		repair()
	}
	f.active.Wait()
}

// slowDown slows the network or a disk down, or loses packets, about half of the time until ctx ends.
func (w *World) slowDown(ctx context.Context) {
	rng := w.newRand(6002)
	kinds := []FaultKind{SlowNet, SlowNet, LossyNet, SlowDisk}

	for ctx.Err() == nil {
		f := Fault{Kind: kinds[rng.IntN(len(kinds))], At: between(rng, time.Second, 6*time.Second), Pick: rng.Uint64(), Variant: rng.Uint64()}
		f.For = drawDuration(f.Kind, rng)
		w.injectFaults(ctx, []Fault{f})
	}
}
