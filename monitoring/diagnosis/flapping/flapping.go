// Package flapping recognizes a group that its policies keep growing and shrinking although its load is steady. It is pure.
//
// A load that swings also resizes a group back and forth, and that is what autoscaling is for. Two tests tell them apart,
// and both must hold over the last few reversals:
//
//   - The load varied little, beyond the chance with which requests arrive.
//   - At the mean of that load, one policy would grow the smaller size, and one would shrink the larger.
//
// The state keeps too few decisions for that, so each node follows the evaluations in a [Series].
package flapping

import (
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// minReversals is the number of changes of direction from which a group flaps.
	minReversals = 3
	// steadyShare is the largest standard deviation of a steady load, as a share of its mean.
	steadyShare = 0.15
	// chanceMargin is by how much requests may scatter more than random arrivals do.
	chanceMargin = 1.25
	// ownEffect is by how much more than the load a total must fall when the group grows, to be an effect of its size.
	ownEffect = 1.1
	// An advised threshold keeps thresholdMargin from the metric at the larger size. An advised target keeps targetMargin,
	// which is a little more than a policy's headroom.
	thresholdMargin, targetMargin = 0.25, 0.15
)

// Flapping describes a group that its policies resize back and forth.
type Flapping struct {
	Since time.Time
	// Least and Most are the sizes between which it moves.
	Least, Most int
	// Grower and Shrinker are the policies that undo each other. They may be the same.
	Grower, Shrinker *fsm.Policy
	// shrinkValue is the shrinker's metric at the larger size.
	shrinkValue float64
}

// Flapping reports whether a group flaps under its present policies. It judges the longest run of recent sizes for which
// that holds, so that an earlier change of the load does not hide it.
func (s Series) Flapping(state *fsm.State, group string) (Flapping, bool) {
	for stays := s.past; reversalsIn(stays) >= minReversals; stays = stays[1:] {
		if f, isFlapping := judge(state, group, stays); isFlapping {
			return f, true
		}
	}
	return Flapping{}, false
}

func judge(state *fsm.State, group string, stays []stay) (f Flapping, isFlapping bool) {
	var small, large []stay
	f = Flapping{Since: stays[0].began.at, Least: math.MaxInt}
	for _, st := range stays {
		f.Least = min(f.Least, st.size)
		f.Most = max(f.Most, st.size)

		switch {
		case !st.isReversal():
		case st.ended.grows:
			small = append(small, st)
		default:
			large = append(large, st)
		}
	}

	f.Grower, _ = state.Policies.Get(group + "/" + small[len(small)-1].ended.policy)
	f.Shrinker, _ = state.Policies.Get(group + "/" + large[len(large)-1].ended.policy)
	if f.Grower == nil || f.Shrinker == nil {
		return f, false
	}

	// Requests are the best measure of the load, because other metrics may follow the size.
	loadMetric := f.Grower.Metric
	if requests := sumOf(stays, "requests", allEvaluations); requests.totals >= max(requests.n, 1) {
		loadMetric = "requests"
	}

	load := sumOf(stays, loadMetric, allEvaluations)
	if !load.isSteady() {
		return f, false
	}

	// The largest proposal wins, so policies that track the load cannot fight each other.
	if f.Grower.TracksLoad() && f.Shrinker.TracksLoad() {
		f.Shrinker = f.Grower
		return f, followsSize(small, large, f.Grower.Metric, loadMetric)
	}

	growValue := valueAt(small, f.Grower, loadMetric, load.meanTotal())
	f.shrinkValue = valueAt(large, f.Shrinker, loadMetric, load.meanTotal())
	return f, grows(f.Grower, growValue) && shrinks(f.Shrinker, f.shrinkValue, f.Most)
}

// followsSize reports whether the total of a custom metric is steady at each size, but lower at the larger one.
func followsSize(small, large []stay, metric, loadMetric string) bool {
	atSmall, atLarge := sumOf(small, metric, settledEvaluations), sumOf(large, metric, settledEvaluations)
	loadRatio := sumOf(small, loadMetric, settledEvaluations).meanTotal() / sumOf(large, loadMetric, settledEvaluations).meanTotal()
	return !fsm.IsBuiltin(metric) && atSmall.isSteady() && atLarge.isSteady() && atSmall.meanTotal() > ownEffect*loadRatio*atLarge.meanTotal()
}

// valueAt returns the mean of what a policy compares with its threshold or target in some stays, scaled from the load that
// they had to another one. It is NaN without samples.
func valueAt(stays []stay, p *fsm.Policy, loadMetric string, load float64) float64 {
	own := sumOf(stays, p.Metric, settledEvaluations)
	value := own.values / own.n
	if p.TracksLoad() { // it divides a value of the whole group, too
		value = own.totals / own.instances
	}
	return value * load / sumOf(stays, loadMetric, settledEvaluations).meanTotal()
}

func grows(p *fsm.Policy, value float64) bool {
	if p.TracksLoad() {
		return value > p.Target
	}
	return p.Operator.Holds(value, p.Threshold)
}

func shrinks(p *fsm.Policy, value float64, size int) bool {
	if p.TracksLoad() {
		return value*float64(size) <= p.Target*float64(size-1)
	}
	return p.Operator.Holds(value, p.Threshold)
}

// sums is what some evaluations have read of a metric.
type sums struct {
	metric string
	// chance adds up the variance that random arrivals cause in the totals.
	n, instances, values, totals, squares, chance float64
}

func (s *sums) add(other sums) {
	s.n += other.n
	s.instances += other.instances
	s.values += other.values
	s.totals += other.totals
	s.squares += other.squares
	s.chance += other.chance
}

func (s *sums) meanTotal() float64 { return s.totals / s.n }

func (s *sums) isSteady() bool {
	mean := s.meanTotal()
	variance := s.squares/s.n - mean*mean
	return variance <= steadyShare*steadyShare*mean*mean+chanceMargin*chanceMargin*s.chance/s.n
}

func allEvaluations(st stay) []sums     { return st.all }
func settledEvaluations(st stay) []sums { return st.settled }

func sumOf(stays []stay, metric string, which func(stay) []sums) *sums {
	total := &sums{}
	for _, st := range stays {
		list := which(st)
		if k := slices.IndexFunc(list, func(s sums) bool { return s.metric == metric }); k >= 0 {
			total.add(list[k])
		}
	}
	return total
}

// Remedy returns a change of the shrinking policy after which it accepts the larger size.
func (f Flapping) Remedy() string {
	p := f.Shrinker
	update := "paceline policy update " + p.Group + " " + p.Name

	switch {
	case f.Grower == p:
		return "the total of " + p.Metric + " changes with the group's size; push a total that does not, or one value for each instance"
	case f.shrinkValue <= 0:
		return "let one metric decide both directions, or turn the policy off: " + update + " --mode off"
	case p.TracksLoad():
		return "let both policies accept the larger size: " + update + " --target " + twoDigits(f.shrinkValue*(1+targetMargin))
	case p.Operator == fsm.Less || p.Operator == fsm.LessEqual:
		return "move the thresholds apart: " + update + " --threshold " + twoDigits(f.shrinkValue*(1-thresholdMargin))
	}
	return "move the thresholds apart: " + update + " --threshold " + twoDigits(f.shrinkValue*(1+thresholdMargin))
}

func twoDigits(v float64) string {
	short, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'g', 2, 64), 64) // it parses what it has formatted
	return strconv.FormatFloat(short, 'f', -1, 64)
}
