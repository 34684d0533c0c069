package sim_test

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// logPrinter returns what prints a run's log, or nil without -log.
func logPrinter() func(line string) {
	if !*printLog {
		return nil
	}
	return func(line string) { fmt.Fprintln(os.Stderr, line) }
}

func simulatePools(t *testing.T, o sim.PoolOptions) (r *sim.Report) {
	t.Helper()
	o.Verbose = logPrinter()
	synctest.Test(t, func(*testing.T) { r = sim.RunPools(o) })
	return r
}

func requireNoViolations(t *testing.T, r *sim.Report) {
	t.Helper()
	if len(r.Violations) > 0 {
		t.Fatalf("seed %d: %s\nsee %s", r.Options.Seed, strings.Join(r.Violations, "\n"), dump(t, r))
	}
}

func requireEvents(t *testing.T, stats sim.PoolStats, events ...sim.PoolEvent) {
	t.Helper()
	for _, event := range events {
		if stats[event] == 0 {
			t.Errorf("the simulation did not cover %q", event)
		}
	}
}

func skipWithRaceDetector(t *testing.T) {
	t.Helper()
	if raceDetector {
		t.Skip("it takes too long with the race detector")
	}
}

// TestPoolLifeCycle takes a pool through growth, shrinking, the renewal of the cluster key and the deletion of an
// unknown machine. Each key has one replica, so it is lost with any machine that goes too early.
func TestPoolLifeCycle(t *testing.T) {
	skipWithRaceDetector(t)
	t.Parallel()

	r := simulatePools(t, sim.PoolOptions{Seed: 1, Load: time.Minute, Max: 3, Replicas: 1, Calm: true})
	requireNoViolations(t, r)
	requireEvents(t, r.Stats.Pools, sim.MachinesJoined, sim.MachinesDrained, sim.UnknownMachinesDeleted, sim.ClusterKeyRenewals, sim.KeysVerified)
	t.Log(r.Stats.Virtual, r.Stats.Pools)
}

// leadersLost counts the strikes after which another term began. The start and the blackout add a term each.
func leadersLost(r *sim.Report) int { return max(0, min(r.Stats.Pools.Strikes(), r.Stats.Terms-2)) }

// TestPoolUnderFaults is a short form of TestPoolLeaderLosses.
func TestPoolUnderFaults(t *testing.T) {
	onlyInSim(t)
	t.Parallel()

	r := simulatePools(t, sim.PoolOptions{Seed: 2, Load: time.Minute, Max: 4, Replicas: 3, Voters: true})
	requireNoViolations(t, r)
	requireEvents(t, r.Stats.Pools, sim.MachinesJoined, sim.MachinesDeleted, sim.KeysVerified)
	if r.Stats.Pools.Strikes() == 0 {
		t.Error("no leader was lost")
	}
	t.Log(r.Stats.Pools)
}

// lossesPerSeed is a little less than the leaders that a run of TestPoolLeaderLosses loses on average.
const lossesPerSeed = 45

// TestPoolLeaderLosses runs seeds with a faulty provider until 500 leaders were lost.
func TestPoolLeaderLosses(t *testing.T) {
	tier.Require(t, tier.Nightly)
	wanted := tier.Seeds(0, 0, 500)

	var mu sync.Mutex
	var sum sim.Stats
	losses := 0
	runSeed := func(t *testing.T, seed int) {
		t.Parallel()
		o := sim.PoolOptions{Seed: uint64(seed), Load: 6 * time.Minute, Max: 12, Replicas: 1 + seed%3, Voters: seed%2 == 0}
		if seed%5 == 0 {
			o.Max = 4
		}

		r := simulatePools(t, o)
		requireNoViolations(t, r)
		if leadersLost(r) == 0 {
			t.Fatal("no leader was lost")
		}
		t.Logf("%d leaders lost", leadersLost(r))

		mu.Lock()
		defer mu.Unlock()
		sum.Add(r.Stats)
		losses += leadersLost(r)
	}

	for next := *firstSeed; losses < wanted && !t.Failed(); {
		first := next
		next += max(1, (wanted-losses)/lossesPerSeed)
		t.Run("seeds", func(t *testing.T) {
			for seed := first; seed < next; seed++ {
				t.Run(strconv.Itoa(seed), func(t *testing.T) { runSeed(t, seed) })
			}
		})
	}
	t.Logf("%d leaders lost; %s", losses, sum.Pools)
}

// plantedInPools names the check that has to find each bug.
var plantedInPools = map[sim.Bug]string{
	sim.BugRepeatedCreate:   "no machine doubled",
	sim.BugForgottenMachine: "no machine leaked",
	sim.BugForeignDelete:    "only own machines are deleted",
	sim.BugPoolAboveMax:     "pool max",
	sim.BugPoolAboveRate:    "pool rate",
	sim.BugEarlyDelete:      "removed before deleted",
	sim.BugDiscardWhenDown:  "no key lost",
	sim.BugDrainsAnyNode:    "a person's node stays",
}

func TestPlantedPoolBugs(t *testing.T) {
	tier.Require(t, tier.Nightly)

	for _, bug := range sim.PoolBugs() {
		t.Run(string(bug), func(t *testing.T) {
			check, isLookedFor := plantedInPools[bug]
			if !isLookedFor {
				t.Fatal("no check is named for it")
			}

			for seed := range uint64(tries) {
				o := sim.PoolOptions{Seed: 1 + seed, Load: 30 * time.Second, Max: 5, Replicas: 1, Calm: true, Bug: bug}
				switch bug {
				case sim.BugPoolAboveMax:
					o.Max = 2
				case sim.BugDiscardWhenDown:
					o.Calm, o.Load = false, 90*time.Second
				}

				r := simulatePools(t, o)
				if by := seen(r.Violations, []string{check + ":"}); by != "" {
					t.Logf("seen with seed %d: %s", o.Seed, by)
					return
				}
				t.Logf("seed %d: not seen; violations: %q", o.Seed, r.Violations)
			}
			t.Errorf("it was not seen by %q with %d seeds", check, tries)
		})
	}
}
