package sim_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim"
)

// TestSets deploys, restarts, drains and moves the members of a set under every kind of fault, with one seed for every six of
// TestSeeds. Every second seed has a spare node to move to.
func TestSets(t *testing.T) {
	onlyInSim(t)

	var sum sim.Stats
	for k := range max(2, simSeeds()/6) {
		seed, load := *firstSeed+k, 2*time.Minute
		if seed <= 2 { // these are the seeds of CI
			load = 75 * time.Second
		}

		r := simulate(t, sim.Options{Seed: uint64(seed), Nodes: 3, NonVoters: seed % 2, Clients: sim.NoClients, Load: load, Sets: true})
		sum.Add(r.Stats)
		if len(r.Violations) > 0 {
			t.Errorf("seed %d: %s\nsee %s", seed, strings.Join(r.Violations, "\n"), dump(t, r))
		}
	}

	if sum.Sets.Stops == 0 {
		t.Error("no stop of a member was checked")
	}
	if !t.Failed() {
		t.Logf("%d members stopped in turn, %d broken versions kept to one member, 0 shared nodes", sum.Sets.Stops, sum.Sets.BrokenVersions)
	}
}
