package scaling_test

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling"
)

var oneEach = map[string]int{"n1": 1, "n2": 1, "n3": 1}

// newEveryNodeWorld returns a group that runs on n1, n2 and n3.
func newEveryNodeWorld(t *testing.T, u fsm.Update, prepare ...func(*world)) *world {
	w := newWorld(t, 1, u, prepare...)
	w.change(func(g *fsm.Group) { g.EveryNode = true })
	w.run(15 * time.Second)
	w.wantNodes(oneEach)
	return w
}

// servedNodes counts the eligible nodes of an every-node group that have a healthy instance; 0 for other groups.
func (w *world) servedNodes() (n int) {
	g := w.group()
	if !g.EveryNode {
		return 0
	}

	for _, node := range w.State().EligibleNodes(&g) {
		if slices.ContainsFunc(w.living(), func(i *fsm.Instance) bool { return i.Node == node && i.Serves() }) {
			n++
		}
	}
	return n
}

func (s *scene) livingOn(node string) *fsm.Instance {
	list := s.living()
	return list[slices.IndexFunc(list, func(i *fsm.Instance) bool { return i.Node == node })]
}

// tickPerNode lets a second pass, and checks that no node has more instances than the surge allows.
func (w *world) tickPerNode() (healthy int) {
	w.t.Helper()
	w.tick()

	g := w.group()
	living := map[string]int{}
	for _, i := range w.living() {
		living[i.Node]++
		if living[i.Node] > 1 && g.Strategy().Surge(1) == 0 {
			w.t.Fatalf("node %s has two instances: %s", i.Node, w.explain(0))
		}
	}

	_, _, healthy = tally(w.State(), "web")
	return healthy
}

func TestEveryNodeFollowsTheNodes(t *testing.T) {
	w := newEveryNodeWorld(t, fsm.Update{})

	w.must(t, labelled("n4", "ssd"))
	w.setNode("n1", false)
	w.run(5 * time.Second)
	w.wantNodes(map[string]int{"n2": 1, "n3": 1, "n4": 1})

	w.setNode("n1", true)
	w.must(t, condition("n2", fsm.ConditionDiskFull, ""))
	w.run(5 * time.Second)
	w.wantNodes(map[string]int{"n1": 1, "n2": 1, "n3": 1, "n4": 1})

	w.change(func(g *fsm.Group) { g.NodeLabels = map[string]string{"disk": "ssd"} })
	w.run(5 * time.Second)
	w.wantNodes(map[string]int{"n4": 1})

	w.must(t, labelled("n4", "hdd"))
	w.deploy(good)
	w.until(fsm.RolloutStalled)
	w.says("there is no ready node with label disk=ssd")
}

func TestEveryNodeTakesOverACrowdedGroup(t *testing.T) {
	w := newWorld(t, 7, fsm.Update{})
	w.must(t, node("n4", "a", 16))

	w.change(func(g *fsm.Group) { g.EveryNode = true })
	w.run(10 * time.Second)
	w.wantNodes(map[string]int{"n1": 1, "n2": 1, "n3": 1, "n4": 1})
}

func TestEveryNodeRollouts(t *testing.T) {
	for name, c := range map[string]struct {
		update    fsm.Update
		port      int
		behaviour string
		ends      fsm.RolloutState
		// version serves in the end; fewest instances are healthy, and most are active, on the way.
		version, fewest, most int
	}{
		"stops first":             {fsm.Update{}, 9100, good, fsm.RolloutSucceeded, 3, 2, 3},
		"two at a time":           {fsm.Update{MaxUnavailable: 2}, 0, good, fsm.RolloutSucceeded, 3, 1, 3},
		"with a surge":            {fsm.Update{MaxSurge: new(1)}, 0, good, fsm.RolloutSucceeded, 3, 3, 4},
		"a surge that cannot fit": {fsm.Update{MaxSurge: new(1), MaxUnavailable: 1}, 9100, good, fsm.RolloutSucceeded, 3, 2, 3},
		"exits":                   {fsm.Update{}, 9100, exits, fsm.RolloutRolledBack, 2, 2, 3},
		"never healthy":           {fsm.Update{}, 0, neverHealthy, fsm.RolloutRolledBack, 2, 2, 3},
		"dies late":               {fsm.Update{}, 0, diesLate, fsm.RolloutRolledBack, 2, 2, 3},
		"falls ill":               {fsm.Update{}, 0, fallsIll, fsm.RolloutRolledBack, 2, 2, 3},
		"exits beside the old":    {fsm.Update{MaxSurge: new(1)}, 0, exits, fsm.RolloutRolledBack, 2, 3, 4},
		"no automatic rollback":   {fsm.Update{AutoRollback: new(false)}, 0, exits, fsm.RolloutFailed, 2, 2, 3},
	} {
		t.Run(name, func(t *testing.T) {
			w := newEveryNodeWorld(t, c.update, func(w *world) { w.port = c.port })
			w.deploy(c.behaviour)
			w.until(c.ends)
			w.run(5 * time.Second)

			w.wantNodes(oneEach)
			w.serving(map[int]int{c.version: 3})
			w.want("fewest healthy", w.fewest, c.fewest)
			w.want("most active", w.most, c.most)
		})
	}
}

func TestEveryNodeRolloutSkipsFaultyNodes(t *testing.T) {
	t.Run("a full disk", func(t *testing.T) {
		w := newEveryNodeWorld(t, fsm.Update{})
		w.must(t, condition("n1", fsm.ConditionDiskFull, ""))

		w.deploy(good)
		w.until(fsm.RolloutStalled)
		w.says("n1 is out of disk space; repair these nodes")
		w.serving(map[int]int{2: 1, 3: 2})
	})

	t.Run("crashes on one node", func(t *testing.T) {
		w := newEveryNodeWorld(t, fsm.Update{})
		w.crashing = "n1"
		w.must(t, fsm.StopInstances{Instances: []string{w.livingOn("n1").ID}})
		w.run(10 * time.Second)

		w.deploy(good)
		w.run(time.Minute)
		w.serving(map[int]int{3: 2})

		w.crashing = ""
		w.until(fsm.RolloutSucceeded)
	})

	t.Run("but not one that it has emptied", func(t *testing.T) {
		w := newEveryNodeWorld(t, fsm.Update{})
		w.crashing = "n1"

		w.deploy(good)
		w.run(2 * time.Minute)
		w.serving(map[int]int{2: 2})

		w.crashing = ""
		w.until(fsm.RolloutSucceeded)
	})

	t.Run("a port and a surge", func(t *testing.T) {
		w := newEveryNodeWorld(t, fsm.Update{MaxSurge: new(1)}, func(w *world) { w.port = 9100 })

		w.deploy(good)
		w.until(fsm.RolloutStalled)
		w.says("do not have port 9100 free; to stop an old instance first")
	})
}

func TestEveryNodeInstanceStopsLastInADrain(t *testing.T) {
	w := newEveryNodeWorld(t, fsm.Update{})
	w.must(t, group("other", 3, 3, 3))
	w.tick()

	moves, err := scaling.PreviewDrain(w.State(), "n1", w.now, nil)
	must(t, err)
	if m := moves[1]; m.Group != "web" || m.End != 1 || len(m.To) > 0 {
		t.Errorf("the preview is %+v, want one instance of web that ends", m)
	}

	var other *fsm.Instance
	for _, i := range w.State().InstancesOf("other") {
		if i.Node == "n1" {
			other = i
		}
	}
	w.report(fsm.Starting, "", "", other)
	w.must(t, fsm.DrainNode{Node: "n1", Drain: true})
	w.run(5 * time.Second)
	w.wantNodes(oneEach)
	w.explains("1 to be stopped last")

	w.report(fsm.Stopped, "", "", other)
	w.run(5 * time.Second)
	w.wantNodes(map[string]int{"n2": 1, "n3": 1})
}

// TestRandomEveryNode mixes what users and faults can do. In the end each node has one instance of
// a good version, and the planner rests.
func TestRandomEveryNode(t *testing.T) {
	tier.Require(t, tier.CI)
	for seed := range tier.Seeds(4, 4, 20_000) {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(uint64(seed), 41))
			w := newEveryNodeWorld(t, []fsm.Update{{}, {MaxUnavailable: 2}, {MaxSurge: new(1)}, {MaxSurge: new(1), MaxUnavailable: 1}}[seed%4])
			for range 25 {
				w.disturbEveryNode(rng)
				for range rng.IntN(15) {
					w.tickPerNode()
				}
			}

			w.dbDown, w.fullDisk, w.hanging = false, "", ""
			for _, name := range []string{"n1", "n2"} {
				w.setNode(name, true)
				w.must(t, fsm.DrainNode{Node: name})
			}
			_, _ = w.Propose(t.Context(), fsm.ResumeRollout{Group: "web"})
			for range 900 {
				if w.tickPerNode() == 3 && w.rollout().State.Terminal() && len(w.living()) == 3 {
					break
				}
			}

			g := w.group()
			w.wantNodes(oneEach)
			w.serving(map[int]int{g.Version: 3})
			if w.behaves[g.Version] != good || !w.rollout().State.Terminal() {
				t.Errorf("it ends with a version that %s: %+v", w.behaves[g.Version], w.rollout())
			}
			if p := w.plan(0).Groups[0]; p.Launches+p.Drains > 0 {
				t.Errorf("a settled group wants %+v", p.Commands)
			}
		})
	}
}

func (w *world) disturbEveryNode(rng *rand.Rand) {
	name := []string{"n1", "n2"}[rng.IntN(2)]
	switch rng.IntN(8) {
	case 0, 1:
		w.deploy([]string{good, good, good, exits, neverHealthy, diesLate, fallsIll}[rng.IntN(7)])
	case 2:
		w.must(w.t, fsm.DrainNode{Node: name, Drain: rng.IntN(3) == 0})
	case 3:
		w.setNode(name, rng.IntN(3) > 0)
	case 4:
		w.fullDisk = []string{name, ""}[rng.IntN(2)]
	case 5:
		w.dbDown = rng.IntN(4) == 0
	case 6:
		w.hanging = []string{name, ""}[rng.IntN(2)]
	case 7: // some of these are refused
		verbs := []fsm.Command{fsm.RollBackGroup{Group: "web"}, fsm.RestartGroup{Group: "web"}, fsm.PauseRollout{Group: "web"}, fsm.ResumeRollout{Group: "web"}}
		_, _ = w.Propose(w.t.Context(), verbs[rng.IntN(len(verbs))])
	}
}
