package policy_test

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// goal is the target or threshold of every drawn policy.
const goal = 100

// drawn is a world under steady load with two compatible policies, and the sizes that they call for.
type drawn struct {
	*world
	// need includes the headroom and the tolerance for shrinking, and exact only the headroom. least leaves out what a
	// policy may do without.
	need, exact, least int
}

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

func drawGauge(r *rand.Rand, name string) *gauge {
	g := &gauge{Name: name, Delay: oneOf(r, 0, 0, 1, 3, 6), Every: oneOf(r, 1, 1, 3, 6, 12), IsQueue: name == "queue"}
	if !g.IsQueue {
		g.Fixed = goal * oneOf(r, 0, 0.95*r.Float64(), 0.95*r.Float64(), 0.85+0.1*r.Float64())
	}
	g.Load = (goal - g.Fixed) * oneOf(r, 0, 3*r.Float64(), 20*r.Float64(), 20*r.Float64())
	g.Noise = oneOf(r, 0, 0.01) * (1 - g.Fixed/goal)
	return g
}

func drawWorld(seed int) drawn {
	r := rand.New(rand.NewPCG(uint64(seed), 71))
	for {
		if d := drawAnyWorld(r); d.isCompatible() {
			return d
		}
	}
}

// isCompatible is false if a policy that shrinks the group on one metric undoes the steps that another metric calls for.
func (d drawn) isCompatible() bool {
	shrinks := func(p *fsm.Policy) bool { return p.TracksLoad() || p.Direction == fsm.Down }
	a, b := d.Policies[0], d.Policies[1]
	undoes := (a.Direction == fsm.Up && shrinks(b)) || (b.Direction == fsm.Up && shrinks(a))
	return a.Metric == b.Metric || !undoes
}

func drawAnyWorld(r *rand.Rand) drawn {
	d := drawn{world: newWorld(oneOf(r, 1, 1, 2), drawGauge(r, oneOf(r, "cpu", "memory", "jobs")))}
	d.random, d.startup = r, oneOf(r, 1, 2, 6, 12, 36)
	d.gauges = append(d.gauges, drawGauge(r, oneOf(r, "queue", "threads")))
	d.need, d.least = 1, 1

	first := d.Desired
	d.addPolicy(r, "a", d.gauges[0])
	d.addPolicy(r, "b", oneOf(r, d.gauges...))
	d.need, d.exact = max(d.need, first), max(d.exact, first)
	return d
}

// addPolicy adds a policy of any type, and raises the expected size to its need.
func (d *drawn) addPolicy(r *rand.Rand, name string, g *gauge) {
	bare := g.Load / (goal - g.Fixed)
	need, least := 1.1*1.04*bare, 1.1*bare
	if g.Name == "memory" {
		least = bare
	}

	p := &fsm.Policy{Name: name, Type: fsm.PolicyTarget, Metric: g.Name, Target: goal}
	switch kind := oneOf(r, "target", "target", "predictive", "up", "down", "floor", "ceiling"); {
	case kind == "predictive":
		p.Type = fsm.PolicyPredictive
	case kind == "up" && !g.IsQueue:
		p, need, least = step(name, fsm.Up, fsm.Greater, goal, 2, 1), bare, bare
		p.Metric, p.Cooldown = g.Name, fsm.UsualCooldown
	case kind == "down" && !g.IsQueue:
		p, need, least = step(name, fsm.Down, fsm.Less, g.Fixed+(goal-g.Fixed)/4, 2, 1), 0, 0
		p.Metric, p.Cooldown = g.Name, fsm.UsualCooldown
	case kind == "floor":
		p = period(name, "0 12 * * *", "", 1+r.IntN(10), nil)
		p.Schedule.Duration, need, least = *minutes(600), float64(p.Schedule.Floor), float64(p.Schedule.Floor)
	case kind == "ceiling":
		p, need, least = period(name, "0 12 * * *", "", 0, new(30)), 0, 0
		p.Schedule.Duration = *minutes(600)
	}

	exact := need
	if p.TracksLoad() {
		exact = 1.1 * bare
	}

	d.Policies = append(d.Policies, p)
	d.exact = max(d.exact, int(math.Ceil(exact)))
	d.need, d.least = max(d.need, int(math.Ceil(need))), max(d.least, int(math.Ceil(least)))
}

// violation runs the world, and returns what is wrong with its sizes; "" if nothing.
func (d drawn) violation() string {
	d.run(3 * time.Hour)
	settled := len(d.sizes)
	d.run(time.Hour)

	low, high := slices.Min(d.sizes[settled:]), slices.Max(d.sizes[settled:])
	if low < d.least-1 || high > d.need+1 {
		return fmt.Sprintf("it settles at %d to %d, but needs %d", low, high, d.need)
	}

	// The group begins far too small, and after a sharp rise it may have twice its need for a while.
	if peak := slices.Max(d.sizes); peak > 2*d.need+1 {
		return fmt.Sprintf("it grows to %d, but needs %d", peak, d.need)
	}
	return ""
}

const (
	// seedOfLateReadings draws a world in which readings of the previous size could spoil the last measurement.
	seedOfLateReadings = 1580
	// seedOfHiddenFixedPart draws the known limit of DESIGN.md: noise hides the only change of size that lasts.
	seedOfHiddenFixedPart = 1877
)

// expectSettled checks the world of a seed. It returns by how many instances its last hour has exceeded its need plus headroom.
func expectSettled(t *testing.T, seed int) (excess int) {
	t.Helper()
	d := drawWorld(seed)
	if text := d.violation(); text != "" {
		setup, _ := json.Marshal([]any{d.gauges, d.Policies})
		t.Errorf("seed %d: %s; its sizes are %v\nstarts take %d evaluations; %s", seed, text, d.changes(), d.startup, setup)
	}
	return slices.Max(d.sizes[len(d.sizes)-int(time.Hour/interval):]) - d.exact
}

// A group settles within one instance of its need plus headroom. One in 200 may keep a second one, where the tolerance for
// shrinking and the error of a measured fixed part add up.
func TestEveryGroupSettlesAtItsNeed(t *testing.T) {
	seeds := tier.Seeds(20, 20, 2000)

	var above []int
	for seed := range seeds {
		if seed != seedOfHiddenFixedPart && expectSettled(t, seed) > 1 {
			above = append(above, seed)
		}
	}
	if len(above) > seeds/200 {
		t.Errorf("these seeds settle more than one instance above their need plus headroom: %v", above)
	}
	t.Logf("%d of %d seeds keep a second instance", len(above), seeds)
}

func TestLateReadingsDoNotSpoilAMeasurement(t *testing.T) { expectSettled(t, seedOfLateReadings) }

func TestKnownLimitNoiseHidesTheFixedPart(t *testing.T) {
	d := drawWorld(seedOfHiddenFixedPart)
	if d.violation() == "" {
		t.Fatal("the group settles at its need now; delete this test, and the limit in DESIGN.md")
	}

	g, finding := d.gauges[0], d.last.Evaluation.Findings[0]
	withoutFixedPart := math.Ceil(1.1 * 1.04 * (g.Fixed*float64(d.Desired) + g.Load) / goal)
	if finding.Growth.Measured || d.Desired < d.need || float64(d.Desired) > withoutFixedPart {
		t.Errorf("the group fails in another way: its sizes are %v, with %+v", d.changes(), finding.Growth)
	}

	d.Desired += 10 // the documented remedy
	if d.run(time.Hour); d.Desired > d.need+1 {
		t.Errorf("a change of size by hand has not helped: the sizes are %v, but it needs %d", d.changes(), d.need)
	}
}

// inGrowth returns a bug that changes what each policy has learned.
func inGrowth(change func(*fsm.Growth)) func(*fsm.Basis, *fsm.Observation) {
	return func(b *fsm.Basis, _ *fsm.Observation) {
		for k := range b.Memory.Last.Findings {
			change(&b.Memory.Last.Findings[k].Growth)
		}
	}
}

func TestPlantedScalingBugsAreCaught(t *testing.T) {
	for name, bug := range map[string]func(*fsm.Basis, *fsm.Observation){
		"the rules of 0.4.0":          func(b *fsm.Basis, _ *fsm.Observation) { b.MaxRules = 1 },
		"the fixed part is forgotten": inGrowth(func(g *fsm.Growth) { g.Fixed = 0 }),
		"the whole mean is fixed":     inGrowth(func(g *fsm.Growth) { g.Fixed = g.Latest.Mean }),
		"growth never waits":          inGrowth(func(g *fsm.Growth) { g.Waiting = false }),
		"growth waits for ever":       inGrowth(func(g *fsm.Growth) { g.Waiting, g.Before = true, fsm.GrowthPoint{} }),
	} {
		isCaught := false
		for seed := 0; seed < 100 && !isCaught; seed++ {
			d := drawWorld(seed)
			d.before = bug
			isCaught = d.violation() != ""
		}
		if !isCaught {
			t.Errorf("no seed notices this bug: %s", name)
		}
	}
}
