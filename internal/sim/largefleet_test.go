//go:build unix

package sim_test

import (
	"runtime/debug"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/internal/sim"
)

const instancesPerNode = 50

// TestLargeFleet measures PACELINE_SIM_FLEET nodes with 50 instances each.
func TestLargeFleet(t *testing.T) {
	nodes := envInt("PACELINE_SIM_FLEET", 0)
	if nodes == 0 {
		t.Skip("`make bench-sim-fleet` runs it")
	}
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(13 << 30))

	before := cpuTime(t)
	done := func(p sim.FleetPhase) {
		now := cpuTime(t)
		t.Logf("%-40s %8s virtual, %6d entries, %d terms, state %5.2f MB, CPU of all nodes %s",
			p.Name, p.Virtual.Round(time.Millisecond), p.Entries, p.Terms, float64(p.StateBytes)/1e6, (now - before).Round(100*time.Millisecond))
		before = now
	}

	var r *sim.Report
	synctest.Test(t, func(*testing.T) {
		r = sim.RunFleet(sim.FleetOptions{Nodes: nodes, Instances: nodes * instancesPerNode, Done: done, Verbose: logPrinter()})
	})
	requireNoViolations(t, r)
}

// cpuTime returns the CPU time that this process has used.
func cpuTime(t *testing.T) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		t.Error(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
