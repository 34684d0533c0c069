package diagnosis

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/clockoffset"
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

// nodeClock is how far a node's clock is ahead of the asking node's, and behind the cluster's time.
type nodeClock struct {
	node          string
	ahead, behind time.Duration
}

// clocks returns the clocks that nodes have recently reported, and the nodes without one.
func (d *diagnosis) clocks() (clocks []nodeClock, unknown []string) {
	for _, n := range d.nodes {
		r, has := d.recentReport(n.name)
		if has && !r.Clock.IsZero() {
			clocks = append(clocks, nodeClock{n.name, r.ClockAhead, r.At.Sub(r.Clock)})
		} else {
			unknown = append(unknown, n.name)
		}
	}

	slices.SortStableFunc(clocks, func(a, b nodeClock) int { return cmp.Compare(a.ahead, b.ahead) })
	return clocks, unknown
}

// medianClock returns the median of sorted clocks. Of two in the middle, that is the one nearer to the cluster's time.
func medianClock(clocks []nodeClock) nodeClock {
	low, high := clocks[(len(clocks)-1)/2], clocks[len(clocks)/2]
	if high.behind.Abs() < low.behind.Abs() {
		return high
	}
	return low
}

// clockSkew reports the nodes whose clocks differ from the median one.
func clockSkew(d *diagnosis) {
	clocks, unknown := d.clocks()
	for _, node := range unknown {
		d.markUnknown(node)
	}
	if len(clocks) == 1 && len(d.nodes) > 1 {
		d.markUnknown(clocks[0].node)
	}
	if len(clocks) < 2 {
		return
	}

	median := medianClock(clocks)
	for _, c := range clocks {
		skew := c.ahead - median.ahead
		if skew.Abs() <= clockoffset.Usual {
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

// clusterTimeAhead reports that the cluster's time is ahead of the median clock. It is never behind for long, because it steps forward.
func clusterTimeAhead(d *diagnosis) {
	clocks, unknown := d.clocks()
	if len(clocks) <= len(unknown) {
		d.markUnknown("")
		return
	}

	offset := medianClock(clocks).behind
	if offset <= clockoffset.Usual {
		return
	}

	end := clockoffset.End(d.Now, offset).Format("2006-01-02 15:04 MST")
	d.report("", time.Time{}, "if the nodes' clocks are right, wait; otherwise correct them, for example with timedatectl, which ends this at once",
		"the cluster's time is %s ahead of the nodes' clocks: it runs a tenth slower until %s, and alarms and messages with a calendar time wait for the nodes' clocks",
		format.Span(offset.Round(time.Second)), end)
}
