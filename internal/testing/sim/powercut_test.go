package sim_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const keysSurvive = "keys survive a power cut"

func powerCutOptions(seed int) sim.Options {
	return sim.Options{
		Seed: uint64(seed), Nodes: []int{3, 3, 3, 5}[seed%4], Clients: sim.NoClients, Load: time.Second, Faults: []sim.FaultKind{},
		PowerCut: sim.Damages()[seed%len(sim.Damages())],
	}
}

// forPowerCuts simulates a power cut for each seed, and returns how many there were.
func forPowerCuts(t *testing.T, seeds int, bug sim.Bug, check func(*testing.T, *sim.Report)) int {
	t.Run("all", func(t *testing.T) {
		for seed := *firstSeed; seed < *firstSeed+seeds; seed++ {
			o := powerCutOptions(seed)
			o.Bug = bug
			t.Run(fmt.Sprintf("%s/seed=%d", o.PowerCut, seed), func(t *testing.T) {
				t.Parallel()
				check(t, simulate(t, o))
			})
		}
	})
	return seeds
}

// TestPowerCuts cuts the power of all nodes, and damages the tail of one node's store.
func TestPowerCuts(t *testing.T) {
	onlyInSim(t)
	var named atomic.Int64
	runs := forPowerCuts(t, min(tier.Seeds(0, 4, 200), 2000), sim.BugNone, func(t *testing.T, r *sim.Report) {
		if len(r.Violations) > 0 {
			t.Errorf("%s\nsee %s", strings.Join(r.Violations, "\n"), dump(t, r))
		}
		if r.Stats.RepairedReplicas > 0 {
			named.Add(1)
		}
	})

	t.Logf("%d runs; the damaged store was named in %d", runs, named.Load())
	if runs >= 4 && named.Load() == 0 {
		t.Error("no damaged store was named")
	}
}

// TestPowerCutsWithoutTheCheck counts how many of the same runs lose keys if replicas vouch for themselves.
// TestPlantedBugs needs one such run only.
func TestPowerCutsWithoutTheCheck(t *testing.T) {
	tier.Require(t, tier.Nightly)
	skipWithRaceDetector(t)
	var losing atomic.Int64
	runs := forPowerCuts(t, min(tier.Seeds(0, 0, 200), 200), sim.BugSelfVouching, func(_ *testing.T, r *sim.Report) {
		if seen(r.Violations, []string{keysSurvive}) != "" {
			losing.Add(1)
		}
	})

	t.Logf("%d of %d runs lose acknowledged keys", losing.Load(), runs)
	if losing.Load() < int64(runs/4) {
		t.Error("too few runs lose keys: the damage does not test the check")
	}
}
