package sim

import (
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
)

// netFaults applies the network faults under way to the paths between the
// machines.
type netFaults struct {
	w      *World
	mu     sync.Mutex
	active []*netFault
}

// netFault is what one fault does to the path from one machine to another.
type netFault struct {
	path func(from, to *machine) simnet.Path
}

// normalPath is a path without faults, as within one rack.
var normalPath = simnet.Path{Delay: 150 * time.Microsecond, Jitter: 250 * time.Microsecond}

func newNetFaults(w *World) *netFaults { return &netFaults{w: w} }

// add begins a fault. The returned function ends it.
func (f *netFaults) add(path func(from, to *machine) simnet.Path) (end func()) {
	e := &netFault{path}
	f.mu.Lock()
	f.active = append(f.active, e)
	f.mu.Unlock()
	f.apply()
	return func() {
		f.mu.Lock()
		f.active = slices.DeleteFunc(f.active, func(x *netFault) bool { return x == e })
		f.mu.Unlock()
		f.apply()
	}
}

// clear ends every fault.
func (f *netFaults) clear() {
	f.mu.Lock()
	f.active = nil
	f.mu.Unlock()
	f.apply()
}

// isolates reports whether a fault cuts all streams from a machine to the others.
func (f *netFaults) isolates(m *machine) bool {
	f.mu.Lock()
	active := slices.Clone(f.active)
	f.mu.Unlock()

	return slices.ContainsFunc(active, func(e *netFault) bool {
		reaches := func(to *machine) bool { return to != m && !e.path(m, to).CutStreams }
		return !slices.ContainsFunc(f.w.allMachines(), reaches)
	})
}

// walls reports whether a fault drops the new connections to a machine.
func (f *netFaults) walls(m *machine) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.active, func(e *netFault) bool { return e.path(m, m).DropsDials })
}

// apply sets every path to the combination of all faults. Call it also after a
// machine was added or has changed its address.
func (f *netFaults) apply() {
	f.mu.Lock()
	active := slices.Clone(f.active)
	f.mu.Unlock()
	all := f.w.allMachines()
	for _, from := range all {
		for _, to := range all {
			if from == to {
				continue
			}
			p := normalPath
			for _, e := range active {
				p = p.Combine(e.path(from, to))
			}
			f.w.net.SetPath(from.addr(), to.addr(), p)
		}
	}
}
