package sim_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim"
)

// The leader is not blamed for the capacity that a user takes away after a plan, and the rollouts still end.
func TestUserStopsAfterPlan(t *testing.T) {
	onlyInSim(t)
	for name, stages := range map[string]bool{"rolling": false, "stages": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			r := simulate(t, sim.Options{
				Seed: 4, Nodes: 3, Clients: sim.NoClients, Load: 25 * time.Second,
				Faults: []sim.FaultKind{sim.NewVersion}, Stages: stages, RacingStops: true,
			})
			requireNoViolations(t, r)
			if r.Stats.ExcusedStops == 0 {
				t.Error("no check met a user's stop")
			}
		})
	}
}
