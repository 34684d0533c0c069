package sim_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

func simulateReshards(t *testing.T, o sim.ReshardOptions) (r *sim.Report) {
	t.Helper()
	o.Verbose = logPrinter()
	synctest.Test(t, func(*testing.T) { r = sim.RunReshards(o) })
	r.Check()
	return r
}

// requireCoverage fails unless every change of the layout was made, and every aim was hit.
func requireCoverage(t *testing.T, s sim.Stats, aims []sim.Aim) {
	t.Helper()
	changes := 0
	for _, name := range sim.LayoutChanges() {
		changes += s.Reshards.Changed[name]
		if s.Reshards.Changed[name] == 0 {
			t.Errorf("%q was never completed", name)
		}
	}

	for _, aim := range aims {
		if s.Reshards.Hits[aim] == 0 {
			t.Errorf("%v was never hit", aim)
		}
	}
	if s.Reshards.OldRevisions == 0 || s.Acked == 0 || s.Reads == 0 {
		t.Errorf("the clients got nothing done: %s", s)
	}

	byStep := map[sim.ReshardStep]int{}
	for aim, n := range s.Reshards.Hits {
		byStep[aim.Step] += n
	}
	t.Logf("%s: %d changes, %d aborts, %d late switches refused, %d writes on revisions of earlier layouts, %d operations on %d registers; faults: %v",
		s.Virtual, changes, s.Reshards.Aborted, s.Reshards.LateSwitches, s.Reshards.OldRevisions, s.Ops, s.Registers, byStep)
}

// TestReshardUnderKills makes every change of the layout, and kills each kind of leader at each step.
func TestReshardUnderKills(t *testing.T) {
	onlyInSim(t)
	t.Parallel()

	aims := sim.Aims(sim.KillNode)
	r := simulateReshards(t, sim.ReshardOptions{Seed: 1, Nodes: 3, Changes: len(sim.LayoutChanges()), Aims: aims})
	requireNoViolations(t, r)
	requireCoverage(t, r.Stats, aims)
}

// TestReshardSeeds aims power failures, isolation and kills in turn, in harsh runs with three to five nodes.
func TestReshardSeeds(t *testing.T) {
	tier.Require(t, tier.Nightly)
	first, count := *firstSeed, simSeeds()
	kinds := []sim.FaultKind{sim.KillNode, sim.PowerNode, sim.Isolate}

	var mu sync.Mutex
	var sum sim.Stats
	var all []sim.Aim
	t.Run("all", func(t *testing.T) {
		for seed := first; seed < first+count; seed++ {
			aims := sim.Aims(kinds[seed%len(kinds)])
			all = append(all, aims...)

			t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
				t.Parallel()
				r := simulateReshards(t, sim.ReshardOptions{Seed: uint64(seed), Nodes: 3 + 2*(seed%2), Changes: len(sim.LayoutChanges()), Aims: aims, Harsh: true})
				requireNoViolations(t, r)

				mu.Lock()
				defer mu.Unlock()
				sum.Add(r.Stats)
			})
		}
	})
	if !t.Failed() {
		requireCoverage(t, sum, all)
	}
}

// plantedInReshards has the checks that must see each bug.
var plantedInReshards = map[sim.Bug][]string{
	sim.BugLateSwitch:    {"keys keep their values", "linearizability: register key"},
	sim.BugNoLastPull:    {"keys keep their values"},
	sim.BugLostDeletions: {"deleted keys stay deleted"},
	sim.BugLostPage:      {"keys keep their values"},
	sim.BugNewRevisions:  {"keys keep their revisions", "a value keeps its revision"},
	sim.BugHighRevisions: {"revisions rise"},
	sim.BugLostExpiry:    {"keys keep their expiry"},
	sim.BugNoSwitch:      {"every reshard ends"},
}

func TestPlantedReshardBugs(t *testing.T) {
	tier.Require(t, tier.Nightly)
	for _, bug := range sim.ReshardBugs() {
		t.Run(strings.ReplaceAll(string(bug), " ", "-"), func(t *testing.T) {
			t.Parallel()
			unseen := slices.Clone(plantedInReshards[bug])
			if len(unseen) == 0 {
				t.Fatal("no check is named for it")
			}

			for seed := range uint64(plantedReshardTries) {
				r := simulateReshards(t, sim.ReshardOptions{Seed: 500 + seed, Nodes: 3, Changes: 2, Bug: bug})
				unseen = slices.DeleteFunc(unseen, func(check string) bool { return seen(r.Violations, []string{check}) != "" })
				if len(unseen) == 0 {
					t.Logf("seen with seed %d", seed+1)
					return
				}
			}
			t.Errorf("not seen by %q with %d seeds", unseen, plantedReshardTries)
		})
	}
}

// plantedReshardTries is how many seeds a bug may take to be seen. The first one nearly always does.
const plantedReshardTries = 12
