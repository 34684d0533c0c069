package canary_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// deployFigure is a row of the figures: how many deploys it has in the short and the long form, and the least and the
// greatest percentage of them that may be rolled back.
type deployFigure struct {
	deployScenario
	short, long int
	least, most float64
	// failed bounds the median of the failed requests until the verdict has stopped the version; 0 for no bound.
	failed int
}

var deployFigures = []deployFigure{
	{deployScenario{name: "target/equal"}, 6, 10_000, 0, 0.2, 0},
	{deployScenario{name: "target/equal, a sick node", sickNode: true}, 3, 10_000, 0, 1, 0},
	{failsOnNode("target/fails on the first node", 1), 3, 1000, 100, 100, 30},
	{deployScenario{name: "target/fails 3 in 100", fails: 0.03, isCalm: true, isErrorFree: true}, 2, 1000, 100, 100, 0},
	{deployScenario{name: "target/fails everything", fails: 1, isCalm: true}, 9, 1000, 100, 100, 30},
	{deployScenario{name: "target/fails one in five from its 30th second", fails: 0.2, from: 30 * time.Second, isCalm: true}, 2, 1000, 99, 100, 0},
	{deployScenario{name: "target/ten times slower", slower: 10, isCalm: true}, 2, 1000, 99, 100, 0},
	{deployScenario{name: "one in five hangs", hangs: 0.2, isCalm: true}, 1, 300, 95, 100, 0},
	{deployScenario{name: "hangs", hangs: 1, isCalm: true}, 1, 300, 95, 100, 0},
	{deployScenario{name: "one in five, with outages", fails: 0.2, from: 30 * time.Second}, 0, 300, 95, 100, 0},
	{deployScenario{name: "one in five, ten instances", fails: 0.2, from: time.Minute, size: 10, isCalm: true}, 0, 300, 85, 100, 0},
	{deployScenario{name: "one in five, 200 sessions", fails: 0.2, from: 30 * time.Second, sessions: 200, isCalm: true}, 0, 300, 85, 100, 0},
	{deployScenario{name: "fails everything, 1 request a second", fails: 1, rate: 1, isCalm: true}, 0, 300, 95, 100, 0},
	{deployScenario{name: "twice as slow", slower: 2}, 0, 300, 0, 1, 0},
	{deployScenario{name: "equal, one instance", size: 1}, 0, 500, 0, 1, 0},
	{deployScenario{name: "equal, 40 sessions", sessions: 40}, 0, 500, 0, 1, 0},
	{deployScenario{name: "equal, a sick node that is not ejected", sickNode: true, neverEjects: true}, 0, 500, 0, 1, 0},
	{deployScenario{name: "fails on one node, and is ejected", fails: 1, onOneNode: true, isCalm: true, isErrorFree: true}, 0, 300, 90, 100, 0},
	{deployScenario{name: "one in five on one node", fails: 0.2, onOneNode: true, isCalm: true, isErrorFree: true}, 0, 300, 90, 100, 0},
	{deployScenario{name: "3 in 100, with outages and usual errors", fails: 0.03}, 0, 300, 40, 100, 0},
	{deployScenario{name: "3 in 100, ten instances", fails: 0.03, size: 10, isCalm: true, isErrorFree: true}, 0, 300, 50, 100, 0},
	{deployScenario{name: "equal, 1000 requests a second", rate: 1000, size: 10}, 0, 100, 0, 2, 0},
	{failsOnNode("target/fails on the middle node", 2), 9, 1000, 100, 100, 150},
	{failsOnNode("target/fails on the last node", 3), 9, 1000, 100, 100, 150},
	{deployScenario{name: "equal, a node is sick before/a third fails", sickBefore: 0.33, neverEjects: true}, 0, 1000, 0, 1, 0},
	{deployScenario{name: "equal, a node is sick before/all fail", sickBefore: 1, neverEjects: true}, 0, 1000, 0, 1, 0},
	{deployScenario{name: "equal, a node is sick before/most fail, slow launches", sickBefore: 0.7, startUp: 20 * time.Second, neverEjects: true}, 0, 1000, 0, 2, 0},
	{deployScenario{name: "equal, a node is sick before/the first one, launches of 3 minutes", sickBefore: 0.8, position: 1, startUp: 3 * time.Minute, neverEjects: true}, 2, 300, 0, 5, 0},
}

// failsOnNode is a version that responds with 500 to every request on the node at a position of the rollout.
func failsOnNode(name string, position int) deployScenario {
	return deployScenario{name: name, fails: 1, onOneNode: true, position: position, isCalm: true, isErrorFree: true, neverEjects: true}
}

func TestDeployFigures(t *testing.T) {
	for k, row := range deployFigures {
		runs := row.short
		if tier.Includes(tier.Nightly) {
			runs = row.long
		}
		if runs == 0 {
			continue
		}

		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			var verdicts []time.Duration
			var failed []int
			compared := 0
			for run := range runs {
				res := newDeployModel(row.deployScenario, rand.New(rand.NewPCG(*seed, uint64(k)<<32|uint64(run)))).run()
				compared += min(res.comparisons, 1)
				if res.verdictAt == 0 {
					continue
				}

				verdicts, failed = append(verdicts, res.verdictAt), append(failed, res.failed)
				if len(verdicts) <= 3 {
					t.Logf("deploy %d after %s: %s", run, res.verdictAt, res.reason)
				}
			}

			share := 100 * float64(len(verdicts)) / float64(runs)
			t.Logf("%d deploys, %d compared, %.2f %% rolled back; medians: after %s, %d failed requests", runs, compared, share, median(verdicts), median(failed))
			if share < row.least || share > row.most {
				t.Errorf("want %v to %v %% rolled back", row.least, row.most)
			}
			if row.failed > 0 && median(failed) > row.failed {
				t.Errorf("want a median of at most %d failed requests", row.failed)
			}
		})
	}
}

func median[T int | time.Duration](list []T) T {
	if len(list) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(list))[len(list)/2]
}
