package sim_test

import (
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestMain lets the heap grow further than usual before it is collected: a run
// makes much short-lived garbage, and the machine has the memory.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	goleak.VerifyTestMain(m)
}

// simulate runs one seed in a bubble of its own and checks it.
func simulate(t *testing.T, o sim.Options) (r *sim.Report) {
	t.Helper()
	o.Verbose = logPrinter()
	synctest.Test(t, func(*testing.T) { r = sim.Run(o) })
	r.Check()
	return r
}

// dump writes a run to files and says where.
func dump(t *testing.T, r *sim.Report) string {
	t.Helper()
	name, err := r.Dump(os.Getenv("PACELINE_SIM_DIR"))
	if err != nil {
		t.Error(err)
	}
	return name
}

var (
	firstSeed = flag.Int("seed", 1, "the first seed; with PACELINE_SEEDS=1, the only one")
	loadTime  = flag.Duration("load", 0, "how long TestSeeds puts load on each cluster, instead of the usual time")
	printLog  = flag.Bool("log", false, "print what happens")
)

// simSeeds is the number of seeds of TestSeeds. Other tests derive theirs from it.
func simSeeds() int { return tier.Seeds(1, 6, 2000) }

// onlyInSim skips a test that takes too long for `make test`, or with the race detector.
func onlyInSim(t *testing.T) {
	t.Helper()
	tier.Require(t, tier.CI)
	skipWithRaceDetector(t)
}

// outageEvery says which seeds end with an outage, which more than doubles the cost of a run.
const outageEvery = 3

func TestSeeds(t *testing.T) {
	first, count := *firstSeed, simSeeds()
	var mu sync.Mutex
	var sum sim.Stats
	began := time.Now()
	t.Run("all", func(t *testing.T) {
		for seed := first; seed < first+count; seed++ {
			t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
				t.Parallel()
				o := sim.Options{Seed: uint64(seed), Faults: faults(), Load: *loadTime, Keyspace: seed%2 == 0}
				if seed%outageEvery == 0 {
					o.Outage = sim.Outages()[(seed/outageEvery-1)%len(sim.Outages())]
				}

				r := simulate(t, o)
				mu.Lock()
				sum.Add(r.Stats)
				mu.Unlock()
				if len(r.Violations) > 0 {
					t.Errorf("%d nodes: %s\nsee %s", r.Options.Nodes, strings.Join(r.Violations, "\n"), dump(t, r))
				}
				t.Log(r.Stats)
			})
		}
	})
	// With a spare node, a single run may have no trouble that lasts.
	if count >= 2*outageEvery && (len(sum.Named) == 0 || sum.Cleared == 0) {
		t.Errorf("status was not checked: %s", sum)
	}

	if tx := sum.Transactions; count >= 2 && (tx.Guarded == 0 || tx.Conflicts == 0) {
		t.Errorf("WATCH was not checked: %+v", tx)
	}

	wall := time.Since(began)
	t.Logf("%d seeds, %s of virtual time in %s (%.0f virtual s per wall s): %s", count, sum.Virtual.Round(time.Second), wall.Round(time.Millisecond), sum.Virtual.Seconds()/wall.Seconds(), sum)
}

// TestRollouts kills leaders during rollouts, among lost nodes, new sizes and newer versions,
// until as many leaders were lost as TestSeeds has seeds.
func TestRollouts(t *testing.T) {
	onlyInSim(t)
	losses := simSeeds()
	faults := []sim.FaultKind{sim.KillLeader, sim.KillLeader, sim.KillLeader, sim.IsolateLeader, sim.PowerNode, sim.NewVersion, sim.NewVersion, sim.NewVersion}
	var sum sim.Stats
	for seed := *firstSeed; sum.LossesInRollouts < losses; seed++ {
		r := simulate(t, sim.Options{Seed: uint64(seed), Faults: faults, Clients: 1, Load: 2 * time.Minute, Migrations: seed%4 != 0, Stages: seed%3 != 0})
		if sum.Add(r.Stats); len(r.Violations) > 0 || seed >= *firstSeed+losses {
			t.Fatalf("seed %d, %d losses: %s\nsee %s", seed, sum.LossesInRollouts, strings.Join(r.Violations, "\n"), dump(t, r))
		}
	}
	t.Logf("%d leaders lost during rollouts, %d launches: 0 bounds broken, 0 duplicates, every group whole and of one good version", sum.LossesInRollouts, sum.Launches)
	t.Logf("%d runFirst commands, %d questions to a person: none begun twice unasked, none skipped, 0 stuck", sum.Migrations, sum.Questions)
	if sum.Shares == 0 {
		t.Error("no share of traffic was checked")
	}
	t.Logf("%d shares of traffic: none without its instances, none left behind", sum.Shares)
	t.Logf("%d decisions, %d changes of size: all as an autoscaler makes them that is never lost", sum.Decisions, sum.Scalings)
}
