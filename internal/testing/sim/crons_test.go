package sim_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestScheduledRuns kills and isolates leaders, at random and just as starts are due, until 500 were lost in the nightly tier.
// Meanwhile a group with a volume is deployed and moved.
func TestScheduledRuns(t *testing.T) {
	onlyInSim(t)
	t.Parallel()
	wanted := tier.Pick(1, 1, 500) // one run loses dozens
	faults := []sim.FaultKind{sim.KillLeader, sim.KillLeader, sim.IsolateLeader}

	var sum sim.Stats
	losses := 0
	for seed := 1; losses < wanted; seed++ {
		r := simulate(t, sim.Options{Seed: uint64(seed), Nodes: 3, Faults: faults, Clients: sim.NoClients, Load: 10 * time.Minute, Crons: true, Volumes: true})
		sum.Add(r.Stats)
		losses += r.Stats.Terms - 1
		if len(r.Violations) > 0 || seed > wanted {
			t.Fatalf("seed %d, %d losses: %s\nsee %s", seed, losses, strings.Join(r.Violations, "\n"), dump(t, r))
		}
	}

	c := sum.Crons
	if c.Started < c.Due/3 {
		t.Errorf("only %d of %d scheduled times were started", c.Started, c.Due)
	}
	t.Logf("%d leaders lost in %s; %d scheduled times: %d started once, %d reported as skipped, %d as missed, %d as unknown or failed; 0 twice, 0 silently skipped",
		losses, sum.Virtual.Round(time.Minute), c.Due, c.Started, c.Skipped, c.Missed, c.Lost)
	reportVolumes(t, sum.Volumes)
}
