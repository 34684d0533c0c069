package diagnosis

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

// CompareClock sets ClockAhead, given the clock of the asking node before and after its call. A slow call can hide a
// difference, but cannot feign one.
func (r *Report) CompareClock(sent, received time.Time) {
	switch {
	case r.Clock.IsZero():
	case r.Clock.After(received):
		r.ClockAhead = r.Clock.Sub(received)
	case r.Clock.Before(sent):
		r.ClockAhead = r.Clock.Sub(sent)
	}
}

// clockSkew reports the nodes whose clocks differ from the median one. Of two in the middle, that is the one nearer
// to the cluster's time.
func clockSkew(d *diagnosis) {
	type clock struct {
		node  string
		ahead time.Duration
		// offset is the distance from the cluster's time.
		offset time.Duration
	}

	var clocks []clock
	for _, n := range d.nodes {
		r, has := d.recentReport(n.name)
		if has && !r.Clock.IsZero() {
			clocks = append(clocks, clock{n.name, r.ClockAhead, r.Clock.Sub(r.At).Abs()})
		} else {
			d.markUnknown(n.name)
		}
	}
	if len(clocks) == 1 && len(d.nodes) > 1 {
		d.markUnknown(clocks[0].node)
	}
	if len(clocks) < 2 {
		return
	}

	slices.SortStableFunc(clocks, func(a, b clock) int { return cmp.Compare(a.ahead, b.ahead) })
	median := clocks[(len(clocks)-1)/2]
	if other := clocks[len(clocks)/2]; other.offset < median.offset {
		median = other
	}

	for _, c := range clocks {
		skew := c.ahead - median.ahead
		if skew.Abs() <= usualSkew {
			continue
		}

		direction := "ahead of"
		if skew < 0 {
			direction = "behind"
		}
		d.report(c.node, time.Time{}, "check the time synchronization of both machines, for example with timedatectl",
			"the clock of node %s is %s %s that of node %s", c.node, format.Span(skew.Abs().Round(time.Second)), direction, median.node)
	}
}
