package scaling

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// Doubted names the unhealthy instances that are not replaced.
//
// Deprecated: Use [Reconciler.Spared].
func (r *Reconciler) Doubted() map[string]string { return r.Spared() }

// BuiltinMetrics returns the names of the metrics that the cluster measures itself.
//
// Deprecated: Use [fsm.BuiltinMetrics].
func BuiltinMetrics() []string {
	var names []string
	for _, m := range fsm.BuiltinMetrics() {
		names = append(names, m.Name)
	}
	return names
}

// Inputs is everything that [Decide] looks at.
//
// Deprecated: Use [fsm.Basis] and [fsm.Observation].
type Inputs struct {
	Group *fsm.Group
	// Policies are the group's step policies, in any order.
	Policies []*fsm.Policy
	// Windows are the group's earlier samples, by metric.
	Windows map[string]*fsm.Window
	// Metrics are the present values. Those that are not finite count as missing.
	Metrics map[string]float64
	// Now is the time of the evaluation.
	Now time.Time
	// Interval is the time between two evaluations; [DefaultInterval] if 0.
	Interval time.Duration
	// MaxGap is the longest time between two samples of one streak of breaches;
	// one and a half intervals if 0.
	MaxGap time.Duration
}

// Decide evaluates the step policies of a group, by the rules of [policy.Decide].
//
// Deprecated: Use [policy.Decide] and [policy.Describe].
func Decide(in Inputs) fsm.Decision {
	in.Interval = orDefault(in.Interval, DefaultInterval)
	in.MaxGap = orDefault(in.MaxGap, in.Interval*3/2)

	observation := fsm.Observation{At: in.Now, Interval: fsm.Duration(in.Interval)}
	for _, metric := range slices.Sorted(maps.Keys(in.Metrics)) {
		value := in.Metrics[metric]
		if isSample(value) {
			observation.Readings = append(observation.Readings, fsm.Reading{Metric: metric, Value: value, Total: value})
		}
	}
	basis := in.basis()
	e := policy.Decide(&basis, &observation)

	d := fsm.Decision{
		Group: in.Group.Name, At: in.Now, From: e.From, To: e.To, Winner: e.Winner,
		Record: &fsm.Record{Basis: basis, Evaluation: e},
	}
	policy.Describe(&d)
	return d
}

// basis turns the windows into the memory of a previous evaluation.
func (in *Inputs) basis() fsm.Basis {
	g := in.Group
	b := fsm.Basis{MinSize: g.MinSize, MaxSize: g.MaxSize, Desired: g.Desired, ScaledAt: g.LastScaledAt, WokenAt: g.WokenAt}
	if g.Deleting { // its size stays
		b.MinSize, b.MaxSize = g.Desired, g.Desired
	}
	b.Policies = slices.SortedFunc(slices.Values(in.Policies), func(p, q *fsm.Policy) int { return cmp.Compare(p.Name, q.Name) })

	last := &b.Memory.Last
	last.At = in.Now.Add(-in.Interval)
	last.From, last.Need, last.To = g.Desired, g.Desired, g.Desired
	for _, p := range b.Policies {
		last.Findings = append(last.Findings, fsm.Finding{Policy: p.Name, Breaches: in.earlierBreaches(p)})
	}
	return b
}

// earlierBreaches counts the newest samples in a row that are beyond the policy's threshold.
func (in *Inputs) earlierBreaches(p *fsm.Policy) int {
	w := in.Windows[p.Metric]
	if w == nil {
		return 0
	}

	n, newer := 0, in.Now
	for _, s := range slices.Backward(w.Samples) {
		if newer.Sub(s.At) > in.MaxGap || !isSample(s.Value) || !p.Operator.Holds(s.Value, p.Threshold) {
			break
		}
		n++
		newer = s.At
	}
	return n
}

func isSample(v float64) bool { return !math.IsNaN(v) && !math.IsInf(v, 0) }
