package sim_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const multiConverges = "multi-writer replicas converge"

// multiDiskOptions reverts the disk in every second run, and cuts its tail in the others.
func multiDiskOptions(seed int) sim.Options {
	return sim.Options{
		Seed: uint64(seed), Nodes: 3, Clients: sim.NoClients, Load: time.Second, Faults: []sim.FaultKind{},
		MultiDisk: []sim.Damage{sim.LostSegment, sim.OldSnapshot, sim.ZeroedSectors, sim.OldSnapshot}[seed%4],
	}
}

// TestMultiDisks damages one disk of a multi-writer keyspace, after another node was away.
func TestMultiDisks(t *testing.T) {
	onlyInSim(t)
	seeds := min(tier.Seeds(0, 3, 100), 1000)
	var named atomic.Int64
	t.Run("all", func(t *testing.T) {
		for seed := *firstSeed; seed < *firstSeed+seeds; seed++ {
			o := multiDiskOptions(seed)
			t.Run(fmt.Sprintf("%s/seed=%d", o.MultiDisk, seed), func(t *testing.T) {
				t.Parallel()
				r := simulate(t, o)
				if len(r.Violations) > 0 {
					t.Errorf("%s\nsee %s", strings.Join(r.Violations, "\n"), dump(t, r))
				}
				if r.Stats.RepairedReplicas > 0 {
					named.Add(1)
				}
			})
		}
	})

	t.Logf("%d runs; the damaged store was named in %d", seeds, named.Load())
	if seeds >= 20 && named.Load() == 0 {
		t.Error("no damaged store was named")
	}
}

// TestMultiDisksWithLostHistory reverts a whole disk, and starts the only node that has missed nothing late.
func TestMultiDisksWithLostHistory(t *testing.T) {
	onlyInSim(t)
	forReverts(t, revertSeeds(1, 100), sim.Revert{IsLate: true, IsMultiWriter: true}, wantNoViolations)
}
