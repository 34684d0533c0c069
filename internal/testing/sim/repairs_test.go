package sim_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

var betweenFollowers = sim.Wire{From: sim.Follower1, To: sim.Follower2, IsBoth: true}

func repairOptions(seed int, fault sim.Repair) sim.Options {
	return sim.Options{Seed: uint64(seed), Nodes: 3, Clients: sim.NoClients, Keyspace: true, Load: time.Second, Faults: []sim.FaultKind{}, Repair: fault}
}

// repairsToTry returns a few faults in CI. The nightly tier has each fault of one part and of an agent with its instance,
// and draws others from the whole product.
func repairsToTry() []sim.Repair {
	if !tier.Includes(tier.Nightly) {
		return []sim.Repair{
			{Agent: sim.Dead}, {Instance: sim.Slow, Link: sim.Dead, Wire: betweenFollowers},
			{Agent: sim.Returning, Instance: sim.Dead}, {Agent: sim.Slow, Instance: sim.Frozen},
			{Disk: sim.Frozen, Link: sim.Frozen, Wire: sim.Wire{From: sim.Leader, To: sim.Follower1}},
			{Instance: sim.Frozen, Disk: sim.Frozen}, {Agent: sim.Slow, Link: sim.Dead, Wire: betweenFollowers},
		}
	}

	var list, others []sim.Repair
	for _, r := range sim.Repairs() {
		if len(r.Parts()) == 1 || (r.Disk == sim.Works && r.Link == sim.Works) {
			list = append(list, r)
		} else {
			others = append(others, r)
		}
	}

	rng := rand.New(rand.NewPCG(uint64(*firstSeed), 0))
	rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return append(list, others[:min(tier.Seeds(0, 0, 300), 300)]...)
}

// TestRepairs fails an instance, its node's agent and disk, and a link.
func TestRepairs(t *testing.T) {
	onlyInSim(t)
	for k, fault := range repairsToTry() {
		seed := *firstSeed + k
		t.Run(fmt.Sprintf("%s/seed=%d", fault, seed), func(t *testing.T) {
			t.Parallel()
			r := simulate(t, repairOptions(seed, fault))
			if len(r.Violations) > 0 {
				t.Errorf("%s\nsee %s", strings.Join(r.Violations, "\n"), dump(t, r))
			}
		})
	}
}
