package scaling_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// meteredLoad sends 30 requests a second to a world's instances in turn, and lets the real analysis judge them.
type meteredLoad struct {
	// fails says whether an instance responds with 500 to every request.
	fails        func(*fsm.Instance) bool
	sent, failed int

	comparison fsm.Comparison
	meter      *canary.Meter
	now        time.Duration
	targets    []*fsm.Instance
}

// serve sends the requests of one second, and returns the finding after them.
func (l *meteredLoad) serve(w *world, c fsm.Comparison) canary.Finding {
	const rate = 30
	nodes := []string{"n1", "n2", "n3"}
	if c != l.comparison {
		l.comparison, l.meter, l.targets = c, canary.NewMeter(c), nil
		l.meter.NameNodes(l.now, nodes)
	}

	targets := w.pool(w.split().Main())
	if !slices.Equal(targets, l.targets) {
		l.targets = targets
		l.meter.Reroute(l.now, len(w.servingOf(c.New.Version)), len(w.servingOf(c.Old.Version)))
	}

	for range rate {
		i := targets[l.sent%len(targets)]
		a := canary.Attempt{IsNew: i.Release() == c.New, Began: l.now, Ended: l.now, Node: slices.Index(nodes, i.Node), Status: 200}
		if l.fails(i) {
			a.Status = 500
			l.failed++
		}
		l.meter.Record(a)
		l.sent++
		l.now += time.Second / rate
	}
	return canary.Assess(l.meter.Read(l.now), "v2")
}

// deployUnderLoad deploys version 3 to three instances. On the node that the rollout reaches at a position from 1 to 3,
// the given versions fail every request.
func deployUnderLoad(t *testing.T, prepare func(*world), position int, failing ...int) (*world, *meteredLoad) {
	rehearsal := newWorld(t, 3, fsm.Update{}, prepare, served, judged)
	rehearsal.deploy(good)
	rehearsal.until(fsm.RolloutSucceeded)
	launched := slices.SortedFunc(slices.Values(rehearsal.servingOf(3)), func(a, b *fsm.Instance) int { return a.LaunchedAt.Compare(b.LaunchedAt) })
	badNode := launched[position-1].Node

	w := newWorld(t, 3, fsm.Update{}, prepare, served, judged)
	w.proxies.load = &meteredLoad{fails: func(i *fsm.Instance) bool { return i.Node == badNode && slices.Contains(failing, i.Version) }}
	w.deploy(good)
	return w, w.proxies.load
}

// inZones puts the three nodes of a world in zones.
func inZones(zones ...string) func(*world) {
	return func(w *world) {
		w.cluster = newCluster()
		w.Clock = func() time.Time { return w.now }
		w.must(w.t, node("n1", zones[0], 16), node("n2", zones[1], 16), node("n3", zones[2], 16), template("app", 0.1))
	}
}

// forEachPosition runs a test for each position in a rollout, on nodes in one, two and three zones.
func forEachPosition(t *testing.T, test func(t *testing.T, prepare func(*world), position int)) {
	for _, zones := range [][]string{{"a", "a", "a"}, {"a", "b", "b"}, {"a", "b", "c"}} {
		for position := 1; position <= 3; position++ {
			t.Run(fmt.Sprint(zones, position), func(t *testing.T) { test(t, inZones(zones...), position) })
		}
	}
}

func TestOneNodeHarmCostsFewRequestsInEveryPosition(t *testing.T) {
	forEachPosition(t, func(t *testing.T, prepare func(*world), position int) {
		w, load := deployUnderLoad(t, prepare, position, 3)
		took := w.until(fsm.RolloutRollingBack)
		t.Logf("%d requests failed within %s", load.failed, took)

		if most := []int{30, 150, 150}[position-1]; load.failed > most {
			t.Errorf("%d requests failed, at most %d may", load.failed, most)
		}

		w.tick()
		if slices.ContainsFunc(w.servingOf(3), load.fails) {
			t.Error("the rollback has not stopped the failing instance first")
		}
		w.until(fsm.RolloutRolledBack)
		w.want("fewest healthy", w.fewest, 3)
	})
}

func TestOneNodeThatIsSickRollsNothingBack(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, startTime := range []time.Duration{0, 3 * time.Minute} {
		t.Run(fmt.Sprint("starts take ", startTime), func(t *testing.T) {
			forEachPosition(t, func(t *testing.T, prepare func(*world), position int) {
				w, _ := deployUnderLoad(t, prepare, position, 2, 3)
				w.startTime = startTime
				w.until(fsm.RolloutSucceeded)
				for w.watch().State.Active() && w.now.Sub(w.rollout().EndedAt) < time.Hour {
					w.tick()
				}
				w.want("the version", w.group().Version, 3)
			})
		})
	}
}

func TestOneNodeThatMayBeSickKeepsItsOldInstance(t *testing.T) {
	for name, c := range map[string]struct {
		finding canary.Finding
		stays   bool
	}{
		"a suspicion":                 {canary.Finding{Suspicion: "errors", Doubtful: true}, true},
		"doubt, and errors before":    {canary.Finding{Doubtful: true, FailedBefore: true}, true},
		"doubt, and no errors before": {canary.Finding{Doubtful: true}, false},
		"errors before, and no doubt": {canary.Finding{FailedBefore: true}, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 3, fsm.Update{}, inZones("a", "b", "c"), served, judged)
			w.proxies.override = func(f *canary.Finding) {
				c.finding.Comparison = f.Comparison
				*f = c.finding
			}
			w.deploy(good)
			for deadline := w.now.Add(time.Minute); len(w.servingOf(2)) == 3 && w.now.Before(deadline); {
				w.tick()
			}

			w.serving(map[int]int{2: 2, 3: 1})
			isBesideNew := func(i *fsm.Instance) bool { return i.Node == w.servingOf(3)[0].Node }
			if stays := slices.ContainsFunc(w.servingOf(2), isBesideNew); stays != c.stays {
				t.Errorf("the old instance beside the new one stays: %t, want %t", stays, c.stays)
			}
		})
	}
}

func TestOneNodeRules(t *testing.T) {
	fsmtest.CheckRules(t, []fsmtest.Rule{
		{Name: "old instances stay where new ones will come", File: "internal/rollout/swaps.go", With: "(old, baked, ", Without: "(old, nil, "},
		{Name: "an old instance stays on a node that may be sick", File: "internal/rollout/swaps.go", With: "witness(g, baked))", Without: "nil)"},
		{Name: "new instances crowd their zone", File: "internal/group/order.go", With: "others, byUse", Without: "nil, byUse"},
		{Name: "new instances crowd their node", File: "internal/group/order.go", With: "others, bySessions", Without: "nil, bySessions"},
	}, "^TestOneNode(Harm|That)")
}
