package scaling_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling"
)

// fullFleet plays the reconciler and the nodes of a fleet that is too small for its groups.
type fullFleet struct {
	*cluster
	t      testing.TB
	id     func() string
	now    time.Time
	oracle fleetOracle
	// crashesUntil says until when the instances of a release exit as they start.
	crashesUntil map[string]time.Time
	// tamper plants a bug: it changes a plan's commands before they are proposed.
	tamper func(f *fullFleet, list []fsm.Command) []fsm.Command
}

func newFullFleet(t testing.TB) *fullFleet {
	f := &fullFleet{cluster: newCluster(), t: t, id: newIDs(), crashesUntil: map[string]time.Time{}}
	f.now = f.State().Time()
	f.Clock = func() time.Time { return f.now }
	return f
}

func (f *fullFleet) addNode(name string, cpu float64, memory int64) {
	c := node(name, "a", cpu)
	c.Node.Resources.MemoryMiB = memory
	f.must(f.t, c)
}

// setNode lets a node die or come back.
func (f *fullFleet) setNode(name string, up bool) {
	n, _ := f.State().Nodes.Get(name)
	if !up {
		f.must(f.t, fsm.NodeDown{Node: name, Incarnation: n.Incarnation, Term: fsmtest.Term})
	} else if n.State == fsm.NodeStateDown {
		f.must(f.t, fsm.RegisterNode{Node: fsm.Node{Name: name, Zone: n.Zone, Drivers: n.Drivers, Resources: n.Resources, Incarnation: n.Incarnation + 1}})
	}
	f.oracle.observe(f.State())
}

// deploy writes a new version of a group's template, and the group.
func (f *fullFleet) deploy(g fsm.Group, r fsm.Resources, port int) {
	c := template(g.Name, 0)
	c.Template.Args, c.Template.Resources = []string{f.id()}, r
	c.Template.Networking = &fsm.Networking{Port: port}
	g.Template, g.Version = g.Name, 0
	f.must(f.t, c, fsm.PutGroup{Group: g})
}

func (f *fullFleet) group(name string) fsm.Group {
	g, _ := f.State().Groups.Get(name)
	return *g
}

func (f *fullFleet) change(name string, edit func(*fsm.Group)) {
	g := f.group(name)
	edit(&g)
	f.must(f.t, fsm.PutGroup{Group: g})
}

func (f *fullFleet) report(i *fsm.Instance, state fsm.InstanceState, health fsm.Health) {
	n, _ := f.State().Nodes.Get(i.Node)
	f.must(f.t, fsm.ReportInstances{Node: i.Node, NodeIncarnation: n.Incarnation, Reports: []fsm.InstanceReport{{ID: i.ID, State: state, Health: health}}})
}

// tick lets a second pass. It reports whether an instance or a rollout is on its way, or the plan has asked for a pass.
func (f *fullFleet) tick() (isBusy bool) {
	f.now = f.now.Add(time.Second)
	for _, i := range f.State().Instances.All() {
		drain := time.Duration(1+i.ID[len(i.ID)-1]%3) * time.Second
		switch {
		case i.State == fsm.Planned:
			f.report(i, fsm.Starting, "")
		case i.State == fsm.Starting && f.now.Before(f.crashesUntil[i.Release().String()]):
			f.report(i, fsm.Failed, "")
		case i.State == fsm.Starting:
			f.report(i, fsm.Running, fsm.Healthy)
		case i.State == fsm.Draining && f.now.Sub(i.Since) >= drain:
			f.report(i, fsm.Stopped, "")
		}
		isBusy = isBusy || (!i.State.Terminal() && !i.Serves())
	}

	before := f.State()
	f.oracle.observe(before)
	plan := scaling.Planner{Term: fsmtest.Term, NewID: f.id}.Plan(before, f.now)
	commands := plan.Commands()
	if f.tamper != nil {
		commands = f.tamper(f, commands)
	}
	f.must(f.t, commands...)
	f.oracle.checkPass(before, f.State(), f.now)
	return isBusy || len(commands) > 0 || (!plan.Wake.IsZero() && plan.Wake.Sub(f.now) < 20*time.Second)
}

// settle runs until nothing moves, also not once back-offs have expired and instances have spread. Then it asks the oracle.
func (f *fullFleet) settle() {
	const maxPasses = 300
	for pass, still := 0, 0; still < 2; pass++ {
		if pass == maxPasses {
			f.oracle.violate(nothingMoves, "instances still move after %d passes", pass)
			return
		}

		moves := f.oracle.moves
		if !f.tick() {
			still++
			f.now = f.now.Add(11 * time.Minute)
		}
		if f.oracle.moves != moves {
			still = 0
		}
	}

	f.oracle.checkSettled(f.State(), f.now)
	moves := f.oracle.moves
	for _, wait := range []time.Duration{0, 2 * time.Hour, 0} {
		f.now = f.now.Add(wait)
		f.tick()
	}
	if f.oracle.moves != moves {
		f.oracle.violate(nothingMoves, "an instance has moved hours after the last change")
	}
}

func (f *fullFleet) describe() string {
	var b strings.Builder
	for name, g := range f.State().Groups.All() {
		e, _ := scaling.Explain(f.State(), name, f.now, scaling.Limits{}, nil)
		r := f.State().LastRollout(name)
		fmt.Fprintf(&b, "%s v%d priority %d min %d surge %d unavailable %d base %d %s: %s\n",
			name, g.Version, g.Priority, g.MinSize, g.Update.Surge(g.Desired), g.Update.MaxUnavailable, r.BaseSize, r.State, e.Sentence)
		for _, i := range f.State().InstancesOf(name) {
			if i.State != fsm.Stopped && i.State != fsm.Failed {
				fmt.Fprintf(&b, "  %s v%d/%d %s on %s %v\n", i.ID, i.Version, i.Rollout, i.State, i.Node, sizeOf(f.State(), i.Release()))
			}
		}
	}
	for name, n := range f.State().Nodes.All() {
		fmt.Fprintf(&b, "%s %s %+v\n", name, n.State, n.Resources)
	}
	return b.String()
}

func oneOf[T any](rng *rand.Rand, list ...T) T { return list[rng.IntN(len(list))] }

func randomResources(rng *rand.Rand) fsm.Resources {
	return fsm.Resources{CPU: oneOf(rng, 0, 0.5, 1, 2), MemoryMiB: oneOf[int64](rng, 700, 1000, 1000, 1500, 2500)}
}

// simulateFullFleet plays one history, and stops at its first violation.
func simulateFullFleet(f *fullFleet, seed int) {
	rng := rand.New(rand.NewPCG(uint64(seed), 40))
	var nodes, groups []string
	for k := range 3 + rng.IntN(4) {
		nodes = append(nodes, fmt.Sprint("n", k))
		f.addNode(nodes[k], oneOf(rng, 2.0, 4, 8), oneOf[int64](rng, 3000, 4096, 6000))
	}
	for k := range 2 + rng.IntN(4) {
		g := fsm.Group{Name: fmt.Sprint("g", k), MinSize: rng.IntN(2), MaxSize: 10, Priority: oneOf(rng, 0, 0, 0, 5, 5, 9)}
		g.Desired = g.MinSize
		g.Update = oneOf(rng, fsm.Update{}, fsm.Update{MaxUnavailable: 1}, fsm.Update{MaxUnavailable: 1},
			fsm.Update{MaxUnavailable: 2, MaxSurge: new(2)}, fsm.Update{MaxUnavailable: 1, MaxSurge: new(0)})
		g.Update.Bake = new(fsm.Duration(2 * time.Second))
		groups = append(groups, g.Name)
		f.deploy(g, randomResources(rng), oneOf(rng, 0, 0, 0, 0, 0, 8000+k))
	}
	f.settle()
	for _, name := range groups {
		f.must(f.t, fsm.SetDesired{Group: name, To: 3 + rng.IntN(8)})
		f.tick()
	}

	for round := 0; round < 8 && len(f.oracle.violations) == 0; round++ {
		for range 1 + rng.IntN(3) {
			for range rng.IntN(5) {
				f.tick()
			}
			f.disturb(rng, oneOf(rng, groups...), oneOf(rng, nodes...))
		}
		f.settle()
	}
}

func (f *fullFleet) disturb(rng *rand.Rand, name, node string) {
	f.now = f.now.Add(time.Millisecond) // the planner orders losses and launches by their log time
	g := f.group(name)
	t, _ := f.State().TemplateAt(g.Template, g.Version)
	serving := instancesWhere(f.State(), func(i *fsm.Instance) bool { return i.Group == name && i.Serves() })
	switch event := rng.IntN(16); {
	case event < 1:
		f.must(f.t, fsm.SetDesired{Group: name, To: g.MinSize + rng.IntN(g.MaxSize-g.MinSize+1)})
	case event < 4:
		f.change(name, func(g *fsm.Group) {
			g.MinSize = min(g.MaxSize, oneOf(rng, 0, len(serving), len(serving)+1, len(serving)+2))
			g.Desired = max(g.Desired, g.MinSize)
		})
	case event < 5:
		f.change(name, func(g *fsm.Group) { g.Priority = oneOf(rng, 0, 5, 9) })
	case event < 8:
		f.setNode(node, rng.IntN(2) == 0)
	case event < 11:
		f.deploy(g, oneOf(rng, t.Resources, t.Resources, randomResources(rng)), t.Networking.Port)
		if rng.IntN(4) == 0 {
			f.crashesUntil[new(f.group(name)).Release().String()] = f.now.Add(30 * time.Second)
		}
	case event < 13: // some of these are refused
		_, _ = f.Propose(f.t.Context(), oneOf[fsm.Command](rng, fsm.RollBackGroup{Group: name}, fsm.RestartGroup{Group: name}))
	case event < 14:
		f.must(f.t, fsm.DrainNode{Node: node, Drain: rng.IntN(3) == 0})
	case len(serving) == 0:
	case event < 15:
		f.report(oneOf(rng, serving...), fsm.Failed, "")
	default:
		f.must(f.t, fsm.ProtectInstance{Instance: oneOf(rng, serving...).ID, Protect: true})
	}
}

var firstFleet = flag.Int("seed", 0, "the first seed of TestFullFleets")

func checkFullFleet(t *testing.T, seed int) fleetCounts {
	f := newFullFleet(t)
	simulateFullFleet(f, seed)
	if len(f.oracle.violations) > 0 {
		t.Errorf("%s\n%s", f.oracle.violations[0], f.describe())
	}
	return f.oracle.fleetCounts
}

// TestFullFleets checks the rules for scarce capacity on random fleets.
func TestFullFleets(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	var seen fleetCounts
	for k := range tier.Seeds(6, 6, 80_000) {
		seed := *firstFleet + k
		t.Run(strconv.Itoa(seed), func(t *testing.T) { seen.add(checkFullFleet(t, seed)) })
	}

	t.Logf("%+v", seen)
	if *firstFleet == 0 && (seen.displacements == 0 || seen.shortRollouts == 0 || seen.belowMinimum == 0) {
		t.Errorf("the fleets were not full enough: %+v", seen)
	}
}

// TestRareFleets plays histories that only one seed in thousands produces. TestCapacityRules proves that they still do.
func TestRareFleets(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.SkipWithRaceDetector(t)
	for name, seed := range map[string]int{
		"a rollout displaces nothing for an old instance that it would not launch": 14843,
		"a rollout near its end reserves nothing for the old release":              18190,
		"one large old instance stops instead of three small ones":                 11928,
		"a rebalanced instance is no surplus":                                      75611,
		"a rebalanced instance serves on when a rollout begins":                    29767,
		"a replaced loss stays replaced when rows are pruned":                      22134,
	} {
		t.Run(name, func(t *testing.T) { checkFullFleet(t, seed) })
	}
}

// TestFullFleetsFindPlantedBugs proves that the oracle sees a breach of each invariant.
func TestFullFleetsFindPlantedBugs(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.SkipWithRaceDetector(t)
	dropStops := func(cause string) func(*fullFleet, []fsm.Command) []fsm.Command {
		return func(_ *fullFleet, list []fsm.Command) []fsm.Command {
			return slices.DeleteFunc(list, func(c fsm.Command) bool {
				stop, isStop := c.(fsm.StopInstances)
				return isStop && strings.Contains(stop.Cause, cause)
			})
		}
	}

	for invariant, tamper := range map[string]func(*fullFleet, []fsm.Command) []fsm.Command{
		minimumsAreMet:  dropStops("displaced by"),
		rolloutsProceed: dropStops("needs its capacity"),
		nothingMoves:    returnToVictims,
	} {
		t.Run(invariant, func(t *testing.T) {
			for seed := range 30 {
				f := newFullFleet(t)
				f.tamper = tamper
				simulateFullFleet(f, seed)
				if slices.ContainsFunc(f.oracle.violations, func(v string) bool { return strings.HasPrefix(v, invariant) }) {
					return
				}
			}
			t.Error("the bug was not found")
		})
	}
}

// returnToVictims is a planner without reservations: the group of a displaced instance takes its capacity back.
func returnToVictims(f *fullFleet, list []fsm.Command) []fsm.Command {
	var back []fsm.Command
	for _, i := range f.State().Instances.All() {
		if i.DisplacedBy != "" && i.State == fsm.Stopped && i.Since.Equal(f.now) {
			back = append(back, fsm.LaunchInstances{Group: i.Group, Term: fsmtest.Term, Launches: []fsm.Launch{{ID: f.id(), Node: i.Node}}})
		}
	}

	_, err := f.State().Suppose(f.now, back...)
	if len(back) == 0 || err != nil {
		return list
	}
	return back
}
