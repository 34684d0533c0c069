package sim_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// simulateValues runs one seed with every value in the log. Of five seeds, one has durable keys beside the large values, one
// has turns, and one reverts a whole disk, so that the cluster may lose its history.
func simulateValues(t *testing.T, seed int) (r *sim.Report) {
	if seed%5 == 0 {
		o := sim.Revert{Seed: uint64(seed), IsLate: true, EveryValue: true, Verbose: logPrinter()}
		synctest.Test(t, func(*testing.T) { r = o.Run() })
		return r
	}

	return simulate(t, sim.Options{
		Seed: uint64(seed), Nodes: []int{3, 3, 3, 5}[seed%4], Clients: sim.NoClients, Load: 40 * time.Second, Faults: sim.ValueFaults(),
		BadDisks: sim.Damages()[seed%len(sim.Damages())], Durable: seed%5 == 3, Turns: seed%5 == 4,
	})
}

// TestValuesOnDisk leaves every value in the log, on disks that are slow, failing, damaged, reverted and full, through power cuts.
func TestValuesOnDisk(t *testing.T) {
	skipWithRaceDetector(t)

	var mu sync.Mutex
	var sum sim.Stats
	seeds := min(tier.Seeds(1, 5, 100), 1000)
	t.Run("all", func(t *testing.T) {
		for seed := *firstSeed; seed < *firstSeed+seeds; seed++ {
			t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
				t.Parallel()
				r := simulateValues(t, seed)
				requireNoViolations(t, r)

				mu.Lock()
				defer mu.Unlock()
				sum.Add(r.Stats)
			})
		}
	})

	s := sum.Values
	t.Logf("%d seeds, %d faults: %+v", seeds, sum.Faults, s)

	always := min(s.CachedReads, s.DiskReads, s.DroppedRecords)
	common := min(s.SlowReads, s.FailedReads, s.FlippedReads, s.Fetched)
	rare := min(s.RefusedAppends, s.ReplacedStores)
	isCaseMissed := always == 0 || (seeds >= 5 && common == 0) || (seeds >= 20 && rare == 0)
	if !t.Failed() && isCaseMissed {
		t.Error("one of these cases was never checked")
	}
}

// valueRules keep a store from losing the values in its log. No wrapper can plant their absence.
var valueRules = []fsmtest.Rule{
	{Name: "an unread value is not written as an empty one", File: "../../../sharding/replica/items.go", With: "if !reads.IsComplete() {", Without: "if false {"},
	{Name: "a trim keeps the oldest record that a shard needs", File: "../../../keyvalue/store/clean.go", With: "keep = min(keep, n)", Without: "keep = min(keep, n+1)"},
	{Name: "a rewrite skips no piece", File: "../../../sharding/replica/clean.go", With: "r.change(piece)", Without: "if !more { r.change(piece) }"},
}

// TestRules proves that TestValuesOnDisk finds each rule's absence.
func TestRules(t *testing.T) {
	skipWithRaceDetector(t)
	fsmtest.CheckRules(t, valueRules, "^TestValuesOnDisk$")
}
