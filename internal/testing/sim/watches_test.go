package sim_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim"
)

// TestRolloutsAreWatched lets versions run out of memory after their rollouts, among lost leaders and newer versions.
func TestRolloutsAreWatched(t *testing.T) {
	onlyInSim(t)
	const rollbacks, maxSeeds = 3, 40
	faults := []sim.FaultKind{sim.KillLeader, sim.KillLeader, sim.IsolateLeader, sim.PowerNode, sim.NewVersion}

	// A version leaks until its watch ends, which the last fault can postpone by 135 s. Its failed launches then back off for up to 5 minutes.
	const convergeWithin = 10 * time.Minute

	var sum sim.Stats
	for runs := 1; sum.WatchRollbacks < rollbacks || runs <= simSeeds()/4; runs++ {
		seed := *firstSeed + runs - 1
		r := simulate(t, sim.Options{Seed: uint64(seed), Faults: faults, Clients: 1, Load: 2 * time.Minute, Leaks: true, ConvergeWithin: convergeWithin})
		sum.Add(r.Stats)
		if len(r.Violations) > 0 || (runs >= maxSeeds && sum.WatchRollbacks < rollbacks) {
			t.Fatalf("seed %d, %d rollbacks: %s\nsee %s", seed, sum.WatchRollbacks, strings.Join(r.Violations, "\n"), dump(t, r))
		}
	}
	t.Logf("%d rollbacks by watches in %d terms: each after a comparison, no control left, no return to a rejected version", sum.WatchRollbacks, sum.Terms)
}
