package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// FaultKind is a kind of fault.
type FaultKind string

// The kinds of fault. A process cannot be paused in here: the nearest things
// are Freeze, which takes network and disk away from a node that goes on
// computing, and the end-to-end tests, which stop real processes.
const (
	KillNode          FaultKind = "kill a node"
	KillLeader        FaultKind = "kill the leader"
	PowerNode         FaultKind = "power failure of a machine"
	PowerAll          FaultKind = "power failure of all machines"
	PowerMajority     FaultKind = "power failure of a majority"
	Renumber          FaultKind = "restart with another address"
	StopNode          FaultKind = "stop in order and start"
	RollAll           FaultKind = "rolling restart"
	Isolate           FaultKind = "isolate a node"
	IsolateLeader     FaultKind = "isolate the leader"
	Split             FaultKind = "split in two"
	OneWay            FaultKind = "one-way cut"
	Ring              FaultKind = "ring: each reaches its neighbours only"
	GossipCut         FaultKind = "packets cut, streams work"
	RaftCut           FaultKind = "streams cut, packets work"
	SlowNet           FaultKind = "delay and jitter"
	LossyNet          FaultKind = "packet loss"
	SlowDisk          FaultKind = "slow disk"
	StallDisk         FaultKind = "stalled disk"
	Freeze            FaultKind = "network and disk of a node hang"
	Transfer          FaultKind = "transfer leadership"
	DrainNode         FaultKind = "drain a node"
	AddNode           FaultKind = "add a node"
	RemoveNode        FaultKind = "remove a node"
	EndInstance       FaultKind = "an instance ends"
	UnhealthyInstance FaultKind = "an instance is unhealthy"
	NewVersion        FaultKind = "a group gets a new version"
)

// Kinds lists all kinds of fault.
func FaultKinds() []FaultKind {
	return []FaultKind{
		KillNode, KillLeader, PowerNode, PowerAll, PowerMajority, Renumber, StopNode, RollAll, Isolate, IsolateLeader,
		Split, OneWay, Ring, GossipCut, RaftCut, SlowNet, LossyNet, SlowDisk, StallDisk, Freeze, Transfer, DrainNode,
		AddNode, RemoveNode, EndInstance, UnhealthyInstance, NewVersion,
	}
}

// Fault is one fault of a schedule.
type Fault struct {
	Kind FaultKind
	// At is when the fault begins, after the start of the load. For is how long it
	// lasts; 0 for a single event.
	At, For time.Duration
	// Pick chooses the node. Variant seeds all other choices.
	Pick, Variant uint64
	// OnLeader makes the leader the target, where the kind leaves a choice.
	OnLeader bool
	// Node, if given, is the target. The fault is left out while its process does not run.
	Node string
}

// String describes the fault.
func (f Fault) String() string {
	s := fmt.Sprintf("%s at %s for %s (pick %d, variant %d", f.Kind, f.At, f.For, f.Pick%100, f.Variant%100)
	if f.OnLeader {
		s += ", the leader"
	}
	return s + ")"
}

// Bounds of a schedule.
const (
	firstFault = 2 * time.Second
	faultGap   = 1500 * time.Millisecond // at least, to the next
	faultGapUp = 4 * time.Second         // and up to this much more
	lastFault  = 4 * time.Second         // before the end of the load
	// maxConcurrentFaults is how many faults may be under way at once.
	maxConcurrentFaults = 2
)

// drawSchedule draws the faults of a run from its seed.
func (w *World) drawSchedule() []Fault {
	rng := w.newRand(1)
	var list []Fault
	at := firstFault + time.Duration(rng.Int64N(int64(2*time.Second)))
	var ends []time.Duration
	for at < w.opt.Load-lastFault && len(w.opt.Faults) > 0 {
		f := Fault{
			Kind: w.opt.Faults[rng.IntN(len(w.opt.Faults))], At: at.Round(time.Millisecond),
			Pick: uint64(rng.Uint32()), Variant: uint64(rng.Uint32()), OnLeader: rng.IntN(3) == 0,
		}
		f.For = drawDuration(f.Kind, rng)
		ends = slices.DeleteFunc(ends, func(e time.Duration) bool { return e <= at })
		if len(ends) < maxConcurrentFaults {
			list = append(list, f)
			ends = append(ends, at+f.For)
		}
		at += faultGap + time.Duration(rng.Int64N(int64(faultGapUp)))
	}
	return list
}

// drawDuration draws how long a fault of a kind lasts.
func drawDuration(k FaultKind, rng *rand.Rand) time.Duration {
	from, upTo := 500*time.Millisecond, 6*time.Second
	switch k {
	case KillNode, KillLeader, PowerNode, Renumber:
		from, upTo = 100*time.Millisecond, 10*time.Second
	case PowerAll, PowerMajority, StopNode, RollAll:
		from, upTo = 100*time.Millisecond, 3*time.Second
	case StallDisk, Freeze:
		from, upTo = 300*time.Millisecond, 4*time.Second
	case AddNode, RemoveNode, DrainNode, WallLeader:
		from, upTo = 4*time.Second, 12*time.Second
	case Transfer, EndInstance, NewVersion:
		return 0
	}
	return (from + time.Duration(rng.Int64N(int64(upTo-from)))).Round(time.Millisecond)
}
