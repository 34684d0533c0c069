package sim_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/cluster/safeguard"
	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// forReverts simulates a kind of run for each seed, and returns the reports.
func forReverts(t *testing.T, seeds int, kind sim.Revert, check func(*testing.T, *sim.Report)) (reports []*sim.Report) {
	var mu sync.Mutex
	t.Run("all", func(t *testing.T) {
		for seed := *firstSeed; seed < *firstSeed+seeds; seed++ {
			t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
				t.Parallel()
				o := kind
				o.Seed, o.Verbose = uint64(seed), logPrinter()

				var r *sim.Report
				synctest.Test(t, func(*testing.T) { r = o.Run() })
				check(t, r)

				mu.Lock()
				defer mu.Unlock()
				reports = append(reports, &sim.Report{Violations: r.Violations, Stats: r.Stats})
			})
		}
	})
	return reports
}

func wantNoViolations(t *testing.T, r *sim.Report) {
	if len(r.Violations) > 0 {
		t.Errorf("%s\nsee %s", strings.Join(r.Violations, "\n"), dump(t, r))
	}
}

func revertSeeds(inCI, nightly int) int { return min(tier.Seeds(0, inCI, nightly), 1000) }

// TestRevertsUndoNothing starts all voters together after one's disk was reverted.
func TestRevertsUndoNothing(t *testing.T) {
	onlyInSim(t)
	forReverts(t, revertSeeds(2, 150), sim.Revert{}, wantNoViolations)
}

// TestRevertsSaveWhatIsUndone starts the voter with the newest log late.
func TestRevertsSaveWhatIsUndone(t *testing.T) {
	onlyInSim(t)
	reports := forReverts(t, revertSeeds(2, 150), sim.Revert{IsLate: true}, wantNoViolations)

	var sum sim.RevertStats
	for _, r := range reports {
		sum.Changes += r.Stats.Reverts.Changes
		sum.Keys += r.Stats.Reverts.Keys
	}
	t.Logf("%d runs have undone %d changes of the state and %d keys", len(reports), sum.Changes, sum.Keys)
	if len(reports) >= 20 && (sum.Changes == 0 || sum.Keys == 0) {
		t.Error("nothing had to be saved")
	}
}

// TestRevertsAreNotSeenInPowerCuts has the same runs with whole disks.
func TestRevertsAreNotSeenInPowerCuts(t *testing.T) {
	onlyInSim(t)
	for _, isLate := range []bool{false, true} {
		t.Run(fmt.Sprint("late=", isLate), func(t *testing.T) {
			forReverts(t, revertSeeds(1, 50), sim.Revert{KeepsDisks: true, IsLate: isLate}, wantNoViolations)
		})
	}
}

// TestRevertsWithoutTheChecks counts how many of the same runs fail without each check.
func TestRevertsWithoutTheChecks(t *testing.T) {
	tier.Require(t, tier.Nightly)
	skipWithRaceDetector(t)
	for _, planted := range []struct {
		kind   sim.Revert
		seenBy string
	}{
		{sim.Revert{Omit: safeguard.ColdStartWait}, sim.CheckNothingUndone},
		{sim.Revert{Omit: safeguard.SaveLostLog, IsLate: true}, sim.CheckLogSaved},
		{sim.Revert{Omit: safeguard.SaveLostKeys, IsLate: true}, sim.CheckKeysSaved},
	} {
		t.Run(planted.seenBy, func(t *testing.T) {
			failing := 0
			reports := forReverts(t, min(revertSeeds(0, 40), 40), planted.kind, func(*testing.T, *sim.Report) {})
			for _, r := range reports {
				if seen(r.Violations, []string{planted.seenBy}) != "" {
					failing++
				}
			}

			t.Logf("%d of %d runs fail", failing, len(reports))
			if failing == 0 {
				t.Error("the runs do not test the check")
			}
		})
	}
}
