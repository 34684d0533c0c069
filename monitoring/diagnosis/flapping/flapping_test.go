package flapping_test

import (
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/monitoring/diagnosis/flapping"
	"github.com/pacelinehq/paceline/scaling/policy"
)

const interval = 5 * time.Second

// world is the group web, with 2 to 50 instances, which the real autoscaler sizes. Instances serve at once.
type world struct {
	*fsmtest.Cluster
	now    time.Time
	metric string
	// load is the metric's total at some time since the start.
	load    func(time.Duration) float64
	elapsed time.Duration
	// isMeanPushed makes the metric the requests per instance, pushed as one value for the group.
	isMeanPushed bool
	series       flapping.Series
	resizes      int
}

func newWorld(load func(time.Duration) float64, policies ...fsm.Policy) *world {
	w := &world{Cluster: fsmtest.New(), now: time.Date(2100, 1, 2, 12, 0, 0, 0, time.UTC), load: load, metric: policies[0].Metric}
	w.Clock = func() time.Time { return w.now }
	w.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	w.Template()

	g := fsm.Group{Name: "web", Template: "web", MinSize: 2, MaxSize: 50, Desired: 2}
	g.Scaling.Shrink.Window = new(fsm.Duration(10 * time.Second))
	w.Must(fsm.PutGroup{Group: g})
	for _, p := range policies {
		w.Must(fsm.PutPolicy{Policy: p})
	}
	return w
}

func (w *world) group() *fsm.Group {
	g, _ := w.State().Groups.Get("web")
	return g
}

// run evaluates for some time, and returns the share of it in which the group was called flapping.
func (w *world) run(d time.Duration) (share float64) {
	for range d / interval {
		w.now, w.elapsed = w.now.Add(interval), w.elapsed+interval
		b, total := w.State().BasisOf(w.group()), w.load(w.elapsed)
		o := fsm.Observation{At: w.now, Interval: fsm.Duration(interval), Startup: fsm.Duration(interval), Serving: b.Desired}
		o.Readings = []fsm.Reading{{Metric: w.metric, Value: total / float64(b.Desired), Total: total}}
		if w.isMeanPushed {
			mean := total / float64(b.Desired)
			o.Readings = []fsm.Reading{{Metric: w.metric, Value: mean, Total: mean, Shared: true}, {Metric: "requests", Value: mean, Total: total}}
		}

		e := policy.Decide(&b, &o)
		round := fsm.RecordRound{Term: fsmtest.Term, Revision: w.State().Revision()}
		round.Add("web", &e, "the load")
		w.Must(round)
		if e.To != e.From {
			w.resizes++
		}

		w.series = w.series.Observe(w.State(), w.group())
		if _, isFlapping := w.series.Flapping(w.State(), "web"); isFlapping {
			share += float64(interval) / float64(d)
		}
	}
	return share
}

// follow carries out the last flag of a remedy.
func (w *world) follow(t *testing.T, f flapping.Flapping) {
	p, words := *f.Shrinker, strings.Fields(f.Remedy())
	value, err := strconv.ParseFloat(words[len(words)-1], 64)
	if err != nil {
		t.Fatal(words)
	}

	*map[string]*float64{"--threshold": &p.Threshold, "--target": &p.Target}[words[len(words)-2]] = value
	w.Must(fsm.PutPolicy{Policy: p})
}

func step(name, metric string, threshold float64, cooldown time.Duration) fsm.Policy {
	p := fsm.Policy{Group: "web", Name: name, Metric: metric, Operator: fsm.Greater, Direction: fsm.Up}
	p.Threshold, p.Adjustment, p.EvaluationPeriods, p.Cooldown = threshold, 1, 2, fsm.Duration(cooldown)
	if name == "down" {
		p.Operator, p.Direction = fsm.Less, fsm.Down
	}
	return p
}

func pair(metric string, up, down float64, cooldown time.Duration) []fsm.Policy {
	return []fsm.Policy{step("up", metric, up, cooldown), step("down", metric, down, cooldown)}
}

func target(value float64) fsm.Policy {
	return fsm.Policy{Group: "web", Name: "load", Type: fsm.PolicyTarget, Metric: "requests", Target: value}
}

func constant(load float64) func(time.Duration) float64 {
	return func(time.Duration) float64 { return load }
}

// atRandom scatters a rate of requests as independent clients do.
func atRandom(load func(time.Duration) float64, seed uint64) func(time.Duration) float64 {
	random := rand.New(rand.NewPCG(seed, 1))
	return func(at time.Duration) float64 {
		return max(0, load(at)+random.NormFloat64()*math.Sqrt(load(at)/interval.Seconds()))
	}
}

func TestPoliciesThatUndoEachOther(t *testing.T) {
	for name, k := range map[string]struct {
		load     func(time.Duration) float64
		policies []fsm.Policy
		within   time.Duration
		shrinker string
	}{
		"thresholds that are too close": {constant(13), pair("requests", 6, 5, 10*time.Second), 90 * time.Second, "down"},
		"with the default cooldowns":    {constant(13), pair("requests", 6, 5, 5*time.Minute), 20 * time.Minute, "down"},
		"with random arrivals":          {atRandom(constant(130), 1), pair("requests", 60, 50, 10*time.Second), 2 * time.Minute, "down"},
		"on cpu":                        {constant(130), pair("cpu", 60, 50, 10*time.Second), 2 * time.Minute, "down"},
		"a step against a target":       {constant(13), []fsm.Policy{step("up", "requests", 6, 10*time.Second), target(20)}, 3 * time.Minute, "load"},
	} {
		w := newWorld(k.load, k.policies...)
		w.run(k.within)
		f, isFlapping := w.series.Flapping(w.State(), "web")
		if share := w.run(k.within); !isFlapping || share < 0.99 || f.Grower.Name != "up" || f.Shrinker.Name != k.shrinker || f.Least != 2 || f.Most != 3 {
			t.Errorf("%s: flaps %.0f%% of the time after %d resizes: %+v", name, 100*share, w.resizes, f)
			continue
		}

		w.follow(t, f)
		w.run(max(2*time.Minute, k.within/2))
		before := w.resizes
		if share := w.run(30 * time.Minute); share > 0 || w.resizes > before {
			t.Errorf("%s: %d resizes after the remedy, flapping %.0f%% of the time", name, w.resizes-before, 100*share)
		}
	}
}

func TestALoadThatSwingsIsNoFlapping(t *testing.T) {
	shapes := map[string]func(phase float64) float64{
		"a sine":   func(phase float64) float64 { return (1 + math.Sin(2*math.Pi*phase)) / 2 },
		"a square": math.Round,
		"spikes":   func(phase float64) float64 { return math.Floor(phase + 0.2) },
		"a saw":    func(phase float64) float64 { return phase },
	}

	// The stride is odd, so each tier has both kinds of policy and every span.
	stride := tier.Pick(9, 3, 1)
	cases, resizes := 0, 0
	for shape, height := range shapes {
		for _, period := range []time.Duration{30 * time.Second, 70 * time.Second, 150 * time.Second, 10 * time.Minute} {
			for _, span := range [][2]float64{{2, 17}, {9, 15}, {100, 120}, {60, 200}} {
				load := func(at time.Duration) float64 {
					return span[0] + (span[1]-span[0])*height(float64(at%period)/float64(period))
				}

				for _, policies := range [][]fsm.Policy{{target(6)}, pair("requests", 6, 3.5, 10*time.Second)} {
					cases++
					if cases%stride != 0 {
						continue
					}

					w := newWorld(atRandom(load, uint64(period)), policies...)
					if share := w.run(30 * time.Minute); share > 0 {
						t.Errorf("%s of %v each %s under policy %s: flaps %.0f%% of the time", shape, span, period, policies[0].Name, 100*share)
					}
					resizes += w.resizes
				}
			}
		}
	}
	if resizes < 1000/stride {
		t.Errorf("%d resizes prove nothing", resizes)
	}
}

func TestAPolicyThatUndoesItself(t *testing.T) {
	p := target(10)
	p.Metric = "busy"
	w := newWorld(constant(200), p)
	w.isMeanPushed = true

	w.run(5 * time.Minute)
	f, isFlapping := w.series.Flapping(w.State(), "web")
	if !isFlapping || !strings.Contains(f.Remedy(), "the total of busy changes with the group's size") {
		t.Errorf("after %d resizes: %+v", w.resizes, f)
	}
}

func TestAUsersResizesAreNoFlapping(t *testing.T) {
	w := newWorld(constant(13), target(20))
	for range 10 {
		w.Must(fsm.SetDesired{Group: "web", To: 4})
		if w.run(30*time.Second) > 0 {
			t.Fatal("it flaps")
		}
	}
	if w.resizes < 10 {
		t.Errorf("the policy has undone only %d sizes", w.resizes)
	}
}

func TestASuspensionEndsTheFlapping(t *testing.T) {
	w := newWorld(constant(13), pair("requests", 6, 5, 10*time.Second)...)
	w.run(3 * time.Minute)
	w.Must(fsm.SuspendScaling{Group: "web", Reason: "it flaps"})

	if during, after := w.run(90*time.Second), w.run(time.Minute); during == 0 || after > 0 {
		t.Errorf("it flaps %.0f%% of the time at first, and then %.0f%%", 100*during, 100*after)
	}
}
