package policy_test

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// gauge is a metric of a simulated group: a fixed part for each instance, plus a share of the load.
type gauge struct {
	Name        string
	Fixed, Load float64
	// Ceiling is the most that an instance shows; 0 for no limit.
	Ceiling float64
	// IsQueue makes Load one value for the whole group.
	IsQueue bool
	// Noise is the share by which a sample may be off.
	Noise float64
	// Delay is the age of a sample and Every the time between two, in evaluations.
	Delay, Every int

	past   []truth // for each evaluation
	sample truth
}

type truth struct {
	mean    float64
	serving int
}

// read returns a reading as the leader makes it: instances that are newer than the sample are not in the mean, but in the total.
func (g *gauge) read(serving int, random *rand.Rand) fsm.Reading {
	mean := g.Fixed + g.Load/float64(max(serving, 1))
	if g.IsQueue {
		mean = g.Load
	}
	if g.Ceiling > 0 {
		mean = min(mean, g.Ceiling)
	}

	now := len(g.past)
	g.past = append(g.past, truth{mean, serving})
	isRepeated := now%max(g.Every, 1) != 0
	if !isRepeated {
		g.sample = g.past[max(0, now-g.Delay)]
		g.sample.mean *= 1 + g.Noise*(2*random.Float64()-1)
	}

	sampled := min(serving, g.sample.serving)
	total := g.sample.mean*float64(sampled) + mean*float64(serving-sampled)
	r := fsm.Reading{Metric: g.Name, Value: policy.Round(g.sample.mean), Total: policy.Round(total), Repeated: isRepeated}
	if g.IsQueue {
		r.Total = r.Value
	}
	return r
}

// world is a group whose instances take time to start, and whose metrics follow its size.
type world struct {
	fsm.Basis
	gauges []*gauge
	// startup is in evaluations.
	startup int
	random  *rand.Rand
	// before may change each evaluation's inputs.
	before func(*fsm.Basis, *fsm.Observation)

	sizes []int // the desired ones, before each evaluation and after the last
	last  fsm.Record
}

func newWorld(size int, g *gauge, policies ...*fsm.Policy) *world {
	return &world{
		Basis:  fsm.Basis{MinSize: 1, MaxSize: 200, Desired: size, Policies: policies},
		gauges: []*gauge{g}, startup: 2, random: rand.New(rand.NewPCG(1, 1)), sizes: []int{size},
	}
}

func (w *world) run(d time.Duration) *world {
	for range d / interval {
		o := fsm.Observation{
			At: noon.Add(time.Duration(len(w.sizes)) * interval), Interval: fsm.Duration(interval),
			Startup: fsm.Duration(time.Duration(w.startup) * interval), Serving: slices.Min(w.sizes[max(0, len(w.sizes)-w.startup):]),
		}
		for _, g := range w.gauges {
			o.Readings = append(o.Readings, g.read(o.Serving, w.random))
		}
		if w.before != nil {
			w.before(&w.Basis, &o)
		}

		w.last = fsm.Record{Basis: w.Basis, Evaluation: policy.Decide(&w.Basis, &o)}
		w.Advance(&w.last.Evaluation)
		w.sizes = append(w.sizes, w.Desired)
	}
	return w
}

// changes returns the sizes that the group has had, in order.
func (w *world) changes() []int { return slices.Compact(slices.Clone(w.sizes)) }
