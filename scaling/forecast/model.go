package forecast

import (
	"math"
	"time"
)

// Lengths of time, in minutes.
const (
	hour = 60
	day  = 24 * hour
	week = 7 * day

	// judged is how long an error counts. It exceeds a week, so that the last
	// weekly event still counts when the next one is due.
	judged = week + hour
	// kept covers the oldest error, the week that its prediction looked back
	// on, the horizon, and an hour by which the errors may lag behind.
	kept = judged + week + 3*hour
	// maxHorizon keeps the hourly predictor from reading the future.
	maxHorizon = 55
	// maxAge is how old the newest minute may be for a bound.
	maxAge = 3
)

// Span is how much history a bound depends on.
const Span = kept * time.Minute

// skill is the share of the reactive answer's loss that a bound must stay under.
// The reactive answer is the last minute's peak without a margin.
const skill = 0.9

// Model forecasts one metric of one group. It is not safe for concurrent use.
type Model struct {
	horizon int64
	above   float64
	past    series

	// The errors of each predictor over the last week and day, as they were
	// when the minute counted was the newest.
	weekly, daily [predictors]histogram
	counted       int64

	hasSkill bool
	best     predictor
	margin   float64
}

// New returns a model whose bound the load exceeds for at most the share above
// of the time, such as 0.01. The horizon is rounded up to minutes, 55 at most.
func New(horizon time.Duration, above float64) *Model {
	return &Model{horizon: int64(min(max(math.Ceil(horizon.Minutes()), 1), maxHorizon)), above: above}
}

// Add records a finished Unix minute: its mean, and its highest 10 s mean.
// Minutes may have gaps. Add ignores a minute that is not the newest so far,
// and one with a value that is negative or not finite.
func (m *Model) Add(minute int64, mean, peak float64) {
	if minute > m.past.newest && mean >= 0 && peak >= 0 && !math.IsInf(mean+peak, 0) {
		m.past.add(minute, mean, max(mean, peak))
	}
}

// Bound returns the highest load to expect from the start of the current Unix
// minute until one horizon after its end. It reports false if the history is
// too short, ended more than three minutes ago, or predicts no better than the present load.
func (m *Model) Bound(minute int64) (load float64, ok bool) {
	newest := m.past.newest
	if minute < newest || minute > newest+maxAge {
		return 0, false
	}
	if m.counted != newest {
		m.countErrors()
		m.choose()
	}
	if !m.hasSkill {
		return 0, false
	}
	predicted := m.best.predict(&m.past, newest, max(minute-newest, 1)+m.horizon)
	// After ten idle minutes only a recurring rise counts, or the margin would keep a group awake for days.
	if m.past.meanPeak(newest, 10, 1) == 0 && (m.best == usual || predicted <= 0) {
		return 0, false
	}
	root := max(0, predicted+m.margin)
	return root * root, true
}

// countErrors brings the histograms up to the newest minute. The counts are
// integers, so sliding them gives exactly what counting afresh gives.
func (m *Model) countErrors() {
	behind := m.past.newest - m.counted
	last := m.past.newest - m.horizon - 1 // the newest prediction whose outcome is known
	m.counted = m.past.newest
	slide := func(errs *[predictors]histogram, length int64) {
		if behind > hour {
			clear(errs[:])
			m.tally(errs, last, length, +1)
			return
		}
		m.tally(errs, last, behind, +1)
		m.tally(errs, last-length, behind, -1)
	}
	slide(&m.weekly, judged)
	slide(&m.daily, day)
}

// tally adds or removes the errors of the predictions made in the n minutes up to last.
func (m *Model) tally(errs *[predictors]histogram, last, n int64, sign int16) {
	for at := last - n + 1; at <= last; at++ {
		outcome, ok := m.past.peakAfter(at, m.horizon+1)
		if !ok || m.past.at(at).missing() {
			continue
		}
		for p := range predictors {
			errs[p].add(outcome-p.predict(&m.past, at, m.horizon+1), sign)
		}
	}
}

// choose picks the predictor with the least loss, and its margin.
func (m *Model) choose() {
	m.hasSkill = false
	if float64(m.weekly[usual].total) < min(max(3*hour, 2/m.above), day) {
		return
	}
	// Judged by a loose promise, a predictor would gain nothing from foreseeing one jump a day.
	strict := min(m.above, 0.01)
	least := skill * m.weekly[lastMinute].loss(0, strict)
	for p := range predictors {
		errs := &m.weekly[p]
		if loss := errs.loss(errs.margin(strict), strict); loss < least {
			m.hasSkill, m.best, least = true, p, loss
		}
	}
	// The day's errors keep the promise when load becomes rougher than the week's.
	m.margin = max(m.weekly[m.best].margin(m.above), m.daily[m.best].margin(m.above))
}
