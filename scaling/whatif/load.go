package whatif

import (
	"math"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling/backtest"
	"github.com/pacelinehq/paceline/scaling/history"
)

// maxBridge is the longest gap through which the last load is held.
const maxBridge = 15 * time.Minute

// undatedStart is where a file without dates begins, a Monday.
var undatedStart = time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC)

// stretch is load without a long gap.
type stretch struct {
	backtest.Load
	sizes []int // the recorded ones for each step; nil if they are not known
}

func (t *stretch) end() time.Time { return t.Start.Add(time.Duration(len(t.PerSecond)) * time.Second) }

// warmup returns the part of the stretch before a time.
func (t *stretch) warmup(until time.Time) time.Duration { return max(until.Sub(t.Start), 0) }

func isKnown(v float64) bool { return v >= 0 }

// split returns the ranges of values that begin and end with a known one, and have no gap longer than bridge.
func split(values []float64, from, bridge int) (ranges [][2]int) {
	for k := from; k < len(values); k++ {
		switch last := len(ranges) - 1; {
		case !isKnown(values[k]):
		case last >= 0 && k-ranges[last][1] <= bridge:
			ranges[last][1] = k + 1
		default:
			ranges = append(ranges, [2]int{k, k + 1})
		}
	}
	return ranges
}

// held returns a copy in which each unknown value repeats the one before it, and how many those are.
func held(values []float64) (out []float64, filled int) {
	out = slices.Clone(values)
	for k := 1; k < len(out); k++ {
		if !isKnown(out[k]) {
			out[k] = out[k-1]
			filled++
		}
	}
	return out, filled
}

// cutLoad turns the newest part of the series into stretches.
func (s *study) cutLoad(span time.Duration) error {
	series, p := *s.Series, &s.report.Model
	if series.Start.IsZero() {
		series.Start = undatedStart
	}
	totals, bridge := series.Metric(s.Metric).Total, int(maxBridge/series.Step)
	var bridged time.Duration
	for _, r := range split(totals, max(0, len(totals)-int(span/series.Step)), bridge) {
		samples, filled := held(totals[r[0]:r[1]])
		bridged += time.Duration(filled) * series.Step
		s.peak = max(s.peak, slices.Max(samples))
		load, err := backtest.NewLoad(series.At(r[0]), series.Step, append(samples, samples[len(samples)-1]), backtest.Shape(p.Shape))
		if err != nil {
			return invalid("%v", err)
		}
		if p.Scatter {
			load = load.Scattered(uint64(r[0]))
		}
		s.stretches = append(s.stretches, stretch{load, recordedSizes(&series, r, bridge)})
	}
	if len(s.stretches) == 0 {
		return invalid("no data in the last %s for %s; the recorded load starts at %s", format.Span(span), s.Metric, Stamp(series.Start)).WithHint("increase --days")
	}
	if bridged > 0 {
		s.note("short gaps (%s in total) were filled with the last known load", format.Span(bridged))
	}
	return s.setPeriod()
}

// setPeriod works out the time that is scored, and drops the stretches before it.
func (s *study) setPeriod() error {
	r, start := &s.report, s.stretches[0].Start
	s.start = start
	r.From, r.To = start.Add(r.Model.Warmup.Std().Truncate(time.Second)), s.stretches[len(s.stretches)-1].end()
	if r.Model.Warmup < 0 || !r.From.Before(r.To) {
		return invalid("the warm-up is %s; it must be at least 0s and shorter than the load (%s)", r.Model.Warmup, format.Span(r.To.Sub(start)))
	}
	s.stretches = slices.DeleteFunc(s.stretches, func(t stretch) bool { return !t.end().After(r.From) })
	for _, t := range s.stretches {
		r.Scored += fsm.Duration(t.end().Sub(t.Start) - t.warmup(r.From))
	}
	if gaps := r.To.Sub(r.From) - r.Scored.Std(); gaps > 0 {
		s.note("long gaps (%s in total) were skipped; after each gap, policies restart with no learned state", format.Span(gaps))
	}
	return nil
}

// recordedSizes returns the desired sizes of a range; nil if they have a long gap.
func recordedSizes(series *history.Series, r [2]int, bridge int) (sizes []int) {
	desired := series.Desired[r[0]:r[1]]
	if !slices.Equal(split(desired, 0, bridge), [][2]int{{0, len(desired)}}) {
		return nil
	}
	desired, _ = held(desired)
	for _, size := range desired {
		sizes = append(sizes, int(math.Round(min(size, maxSize))))
	}
	return sizes
}
