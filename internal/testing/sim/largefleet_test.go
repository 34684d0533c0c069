//go:build unix

package sim_test

import (
	"flag"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const instancesPerNode = 50

var fleetNodes = flag.Int("nodes", 200, "how many nodes TestLargeFleet has")

// TestLargeFleet measures many nodes with 50 instances each.
func TestLargeFleet(t *testing.T) {
	tier.Require(t, tier.Bench)
	nodes := *fleetNodes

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
