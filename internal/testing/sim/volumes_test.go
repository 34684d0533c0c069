package sim_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim"
)

// TestVolumes deploys and moves a group with a volume under every kind of fault, with one seed for every six of TestSeeds.
func TestVolumes(t *testing.T) {
	onlyInSim(t)

	var sum sim.Stats
	for k := range max(2, simSeeds()/6) {
		seed := *firstSeed + k
		r := simulate(t, sim.Options{Seed: uint64(seed), Clients: sim.NoClients, Load: 2 * time.Minute, Volumes: true})
		sum.Add(r.Stats)
		if len(r.Violations) > 0 {
			t.Errorf("seed %d: %s\nsee %s", seed, strings.Join(r.Violations, "\n"), dump(t, r))
		}
	}
	reportVolumes(t, sum.Volumes)
}

// reportVolumes prints the counts, and fails if the checks had too little to check.
func reportVolumes(t *testing.T, v sim.VolumeStats) {
	t.Helper()
	if v.Moves == 0 || v.Instances <= v.Moves {
		t.Errorf("only %d instances were launched on volumes, after %d moves", v.Instances, v.Moves)
	}
	if !t.Failed() {
		t.Logf("%d instances and %d runs launched on volumes, %d moves, %d writes: 0 with two users, 0 on an old copy, 0 created again, 0 writes lost",
			v.Instances, v.Runs, v.Moves, v.Writes)
	}
}
