package sim_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

func repairOptions(seed int, fault sim.Repair) sim.Options {
	return sim.Options{Seed: uint64(seed), Nodes: 3, Clients: sim.NoClients, Load: time.Second, Faults: []sim.FaultKind{}, Repair: fault}
}

// TestRepairs fails an agent and one of its instances. The nightly tier tries each way for both, with several seeds.
func TestRepairs(t *testing.T) {
	onlyInSim(t)
	inCI := []sim.Repair{
		{Agent: sim.Dead, Instance: sim.Works}, {Agent: sim.Works, Instance: sim.Slow},
		{Agent: sim.Returning, Instance: sim.Dead}, {Agent: sim.Slow, Instance: sim.Frozen},
	}

	for _, fault := range sim.Repairs() {
		if !tier.Includes(tier.Nightly) && !slices.Contains(inCI, fault) {
			continue
		}

		for seed := range min(tier.Seeds(1, 1, 10), 10) {
			t.Run(fmt.Sprintf("agent=%s/instance=%s/seed=%d", fault.Agent, fault.Instance, *firstSeed+seed), func(t *testing.T) {
				t.Parallel()
				r := simulate(t, repairOptions(*firstSeed+seed, fault))
				if len(r.Violations) > 0 {
					t.Errorf("%s\nsee %s", strings.Join(r.Violations, "\n"), dump(t, r))
				}
			})
		}
	}
}
