package canary

import (
	"slices"
	"time"
)

const (
	// An interval ends after minInterval if both versions had attempts in it, and after maxInterval in any case.
	minInterval = 2 * time.Second
	maxInterval = 10 * time.Second
	// maxIntervals bounds a timeline whose instances change very often.
	maxIntervals = 256
)

// interval is a short time in which one proxy gave each version a constant share.
type interval struct {
	start time.Duration
	pair
	// nodes names the nodes by their numbers.
	nodes []string
	// hasColdNew says that a new instance within its warm-up had attempts.
	hasColdNew bool
}

// timeline holds the intervals of the longest window, the oldest first. Each lasts until the next one starts.
type timeline []*interval

// cut starts an interval, and forgets those that no window reaches any more.
func (t *timeline) cut(at time.Duration, nodes []string) {
	list := append(*t, &interval{start: at, nodes: nodes})

	expired := max(0, len(list)-maxIntervals)
	for expired+1 < len(list) && list[expired+1].start < at-sampleWindow {
		expired++
	}
	*t = slices.Delete(list, 0, expired)
}

// at returns the interval of a moment, or the oldest one if that is forgotten. With endsEarly, an interval ends after
// minInterval even if only one version had attempts.
func (t *timeline) at(moment time.Duration, endsEarly bool, nodes []string) *interval {
	if len(*t) == 0 || (*t)[len(*t)-1].isOver(moment, endsEarly) {
		t.cut(moment, nodes)
	}

	k := len(*t) - 1
	for k > 0 && (*t)[k].start > moment {
		k--
	}
	return (*t)[k]
}

func (i *interval) isOver(moment time.Duration, endsEarly bool) bool {
	age := moment - i.start
	return age >= maxInterval || (age >= minInterval && (endsEarly || i.hasBoth()))
}

// since returns the intervals that start at a moment or later.
func (t timeline) since(moment time.Duration) timeline {
	k := len(t)
	for k > 0 && t[k-1].start >= moment {
		k--
	}
	return t[k:]
}

// numberedBy returns the intervals with each node's counts at its place in names, which has all of their nodes.
// Sums add counts by their place, and that changes when a node joins or leaves.
func (t timeline) numberedBy(names []string) timeline {
	t = slices.Clone(t)
	for k, i := range t {
		if slices.Equal(i.nodes, names[:len(i.nodes)]) {
			continue
		}

		moved := *i
		moved.nodes = names
		moved.New.Nodes = renumbered(i.New.Nodes, i.nodes, names)
		moved.Old.Nodes = renumbered(i.Old.Nodes, i.nodes, names)
		t[k] = &moved
	}
	return t
}

// renumbered moves the part of each node from its place in one list of names to its place in another.
func renumbered(parts []part, from, to []string) (moved []part) {
	for node := range min(len(parts), len(from)) {
		if parts[node] != (part{}) {
			place := slices.Index(to, from[node])
			moved = grown(moved, place+1)
			moved[place] = parts[node]
		}
	}
	return moved
}

// total sums up the intervals.
func (t timeline) total() (sum pair) {
	for _, i := range t {
		sum.add(&i.pair)
	}
	return sum
}

// warm returns the intervals in which no new instance was cold.
func (t timeline) warm() timeline {
	return slices.DeleteFunc(slices.Clone(t), func(i *interval) bool { return i.hasColdNew })
}

// strata sums up the intervals in which both versions had attempts.
func (t timeline) strata() strata {
	var sum stratifier
	for _, i := range t {
		sum.include(i.start, &i.pair)
	}
	return sum.strata
}

// stratifier makes strata of intervals that come in their order.
type stratifier struct {
	strata
	all, timed extent
}

// include adds an interval, if both versions had attempts in it.
func (s *stratifier) include(start time.Duration, p *pair) {
	if !p.hasBoth() {
		return
	}

	share := weights{attempts: p.New.Attempts / (p.New.Attempts + p.Old.Attempts)}
	rest := weights{attempts: 1 - share.attempts}
	raw := weights{attempts: 1}
	s.all.include(start)
	if p.New.Timed > 0 && p.Old.Timed > 0 {
		share.timed = p.New.Timed / (p.New.Timed + p.Old.Timed)
		rest.timed = 1 - share.timed
		raw.timed = 1
		s.timed.include(start)
	}

	s.Raw.New.addTotals(&p.New, raw)
	s.Raw.Old.addTotals(&p.Old, raw)
	s.Weighted.New.add(&p.New, rest)
	s.Weighted.Old.add(&p.Old, share)
	s.Span, s.TimedSpan = s.all.length, s.timed.length
}

// extent is the distance between the first and the last of some ascending moments.
type extent struct {
	first, length time.Duration
	hasBegun      bool
}

func (e *extent) include(moment time.Duration) {
	if !e.hasBegun {
		e.first, e.hasBegun = moment, true
	}
	e.length = moment - e.first
}

// strata is the concurrent traffic of many intervals, in which the versions had different shares. Plain sums would
// blame an outage on the version that had the larger share at the time.
type strata struct {
	Raw pair `json:"raw,omitzero"`
	// Weighted counts each attempt with the other version's share of its interval (Mantel and Haenszel). So every
	// interval has the same weight in the rates of both versions.
	Weighted pair `json:"weighted,omitzero"`
	// Span is the time from the first interval to the last, and TimedSpan that of those with latencies of both versions.
	Span      time.Duration `json:"span,omitempty"`
	TimedSpan time.Duration `json:"timedSpan,omitempty"`
}

func (s *strata) add(o *strata) {
	s.Raw.add(&o.Raw)
	s.Weighted.add(&o.Weighted)
	s.Span = max(s.Span, o.Span)
	s.TimedSpan = max(s.TimedSpan, o.TimedSpan)
}

// swapped exchanges the versions.
func (s *strata) swapped() *strata {
	return &strata{
		Raw:      pair{New: s.Raw.Old, Old: s.Raw.New},
		Weighted: pair{New: s.Weighted.Old, Old: s.Weighted.New},
		Span:     s.Span, TimedSpan: s.TimedSpan,
	}
}

// odds is the evidence that the new version has more bad attempts than its shares explain. It uses the mean of the
// shares at the times of these attempts, which never gives more than the product of the intervals' own odds.
func (s *strata) odds(badNew, badOld func(*counts) fraction) float64 {
	ofNew, ofOld := badNew(&s.Raw.New).bad, badOld(&s.Raw.Old).bad
	if ofNew == 0 {
		return 0
	}

	expected := ofNew - badNew(&s.Weighted.New).bad + badOld(&s.Weighted.Old).bad
	share := expected / (ofNew + ofOld)
	return comparison{
		canary:   sample{fraction: fraction{ofNew, share}},
		baseline: sample{fraction: fraction{ofOld, 1 - share}},
	}.odds()
}

// atFullSize returns a weighted rate of one version as a fraction of about as many attempts as it rests on.
func atFullSize(f fraction, raw, weighted *counts) fraction {
	if weighted.Attempts <= 0 {
		return fraction{}
	}
	scale := raw.Attempts / weighted.Attempts
	return fraction{f.bad * scale, f.all * scale}
}
