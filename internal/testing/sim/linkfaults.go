package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// Role is what a machine of three is when a [Repair] begins.
type Role string

// The roles.
const (
	Leader    Role = "leader"
	Follower1 Role = "follower1"
	Follower2 Role = "follower2"
)

// Wire is one direction of the link between two machines, or both.
type Wire struct {
	From, To Role
	IsBoth   bool
}

// Wires lists each link in each direction, and in both.
func Wires() (list []Wire) {
	for _, ends := range [][2]Role{{Leader, Follower1}, {Leader, Follower2}, {Follower1, Follower2}} {
		a, b := ends[0], ends[1]
		list = append(list, Wire{From: a, To: b}, Wire{From: b, To: a}, Wire{From: a, To: b, IsBoth: true})
	}
	return list
}

// String draws the wire.
func (w Wire) String() string {
	if w.IsBoth {
		return fmt.Sprintf("%s<>%s", w.From, w.To)
	}
	return fmt.Sprintf("%s>%s", w.From, w.To)
}

const (
	// smallPacket is the most that a frozen link carries in one write.
	smallPacket = 1300
	// detourWithin is how soon key writes succeed again after the link between two followers has broken.
	detourWithin = 10 * time.Second
)

// linkFault is a failure of a [Wire] between the machines that have its roles.
type linkFault struct {
	failure  Failure
	from, to *machine
	isBoth   bool
}

func (w *World) newLinkFault(failure Failure, wire Wire, leader *machine) *linkFault {
	followers := slices.DeleteFunc(w.allMachines(), func(m *machine) bool { return m == leader })
	machines := map[Role]*machine{Leader: leader, Follower1: followers[0], Follower2: followers[1]}
	return &linkFault{failure: failure, from: machines[wire.From], to: machines[wire.To], isBoth: wire.IsBoth}
}

// breaks reports whether there is a fault that keeps data from arriving.
func (f *linkFault) breaks() bool { return f != nil && f.failure != Works && f.failure != Slow }

func (f *linkFault) touches(m *machine) bool { return f.breaks() && (m == f.from || m == f.to) }

// otherEnd returns the name at the far end from a node, or "" if the fault does not break a link of that node.
func (f *linkFault) otherEnd(name string) string {
	switch {
	case !f.breaks():
		return ""
	case name == f.from.name:
		return f.to.name
	case name == f.to.name:
		return f.from.name
	}
	return ""
}

// cutsOff returns the node that cannot even connect to a node's instances, or "".
func (f *linkFault) cutsOff(name string) string {
	if f.breaks() && f.failure != Frozen {
		return f.otherEnd(name)
	}
	return ""
}

// failLink returns when the link works again. A frozen one keeps its connections, and loses what is large.
func (w *World) failLink(f *linkFault) {
	path, duration := simnet.Path{CutStreams: true, CutPackets: true}, repairTime
	switch f.failure {
	case Works:
		return
	case Frozen:
		path = simnet.Path{MaxWrite: smallPacket}
	case Slow:
		path = slowPath
	case Returning:
		duration = absenceTime
	}

	end := w.netFaults.add(func(from, to *machine) simnet.Path {
		if (from == f.from && to == f.to) || (f.isBoth && from == f.to && to == f.from) {
			return path
		}
		return simnet.Path{}
	})
	time.Sleep(duration)
	end()
}

// writeLargeKeys sends large packets over every link, until ctx ends. With a detour, all writes must succeed after detourWithin.
func (w *World) writeLargeKeys(ctx context.Context, hasDetour bool) {
	for began := time.Now(); pause(ctx, time.Second) == nil; {
		mustSucceed := hasDetour && time.Since(began) >= detourWithin

		var wg sync.WaitGroup
		for _, m := range w.liveMachines() {
			keys, _ := m.keys()
			if keys == nil {
				continue
			}

			for k := range keyspaceShards {
				wg.Go(func() {
					try, cancel := context.WithTimeout(context.Background(), opTimeout)
					defer cancel()
					_, err := keys.Put(try, keyspace, fmt.Sprint("large-", k), make([]byte, 2*smallPacket), 0, nil)
					if err != nil && mustSucceed {
						w.violate("keys take a detour", "a write at %s has failed: %v", m.name, err)
					}
				})
			}
		}
		wg.Wait()
	}
}

func isAboutALink(p client.StatusProblem) bool {
	return p.Code == string(diagnosis.PeerPortBlocked) || p.Code == string(diagnosis.LargePacketsLost)
}

// isNamedBy reports whether a problem names both ends of the broken link, and the way in which it is broken.
func (f *linkFault) isNamedBy(p client.StatusProblem) bool {
	other := f.otherEnd(p.Name)
	if other == "" || !strings.HasPrefix(p.Message, other+" cannot reach "+p.Name) {
		return false
	}
	return (p.Code == string(diagnosis.LargePacketsLost)) == (f.failure == Frozen)
}

// checkLinkFindings checks that a diagnosis blames no link that works. Only during a [Repair] are all broken ones known.
func (w *World) checkLinkFindings(m *machine, r diagnosis.Result) {
	fault := w.linkFault.Load()
	if fault == nil {
		return
	}

	for _, p := range r.Problems {
		if isAboutALink(p) && !fault.isNamedBy(p) {
			w.violate("status blames no working link", "node %s reports %s: %s", m.name, p.Code, p.Message)
		}
	}
}
