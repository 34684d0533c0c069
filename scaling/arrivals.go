package scaling

import (
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/phrase"
	"github.com/pacelinehq/paceline/internal/text/spell"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// arrivals lists the custom metrics that are being pushed. It explains a missing metric, and never affects a size.
type arrivals struct {
	// used and unused have each group's metrics, sorted, by whether a policy or a formula of that group reads them.
	used, unused map[string][]string
	// strays has, by metric, the first group that gets it without using it.
	strays map[string]string
}

// arriving returns the round's arrivals. They are collected only when a metric is missing.
func (in *inputs) arriving() *arrivals {
	if in.arrivals != nil {
		return in.arrivals
	}

	var keys []groupMetric
	for key, series := range in.shared {
		if !in.shared.hasStopped(key, in.now) && in.now.Sub(series.arrivedAt) <= policy.MaxSampleGap {
			keys = append(keys, key)
		}
	}
	for key, series := range in.pushed {
		if series.gap == 0 || series.collectedAt.Equal(in.now) || in.now.Sub(series.arrivedAt) < 2*series.gap {
			keys = append(keys, groupMetric{key.group, key.metric})
		}
	}
	slices.SortFunc(keys, func(a, b groupMetric) int { return strings.Compare(a.group+"/"+a.metric, b.group+"/"+b.metric) })

	a := &arrivals{used: map[string][]string{}, unused: map[string][]string{}, strays: map[string]string{}}
	for _, key := range slices.Compact(keys) {
		if in.isUsed(key) {
			a.used[key.group] = append(a.used[key.group], key.metric)
			continue
		}

		a.unused[key.group] = append(a.unused[key.group], key.metric)
		if _, isForGroup := in.shared[key]; isForGroup && a.strays[key.metric] == "" { // instances cannot name the wrong group
			a.strays[key.metric] = key.group
		}
	}
	in.arrivals = a
	return a
}

// isUsed reports whether a policy of a group reads a metric, directly or in its formula.
func (in *inputs) isUsed(key groupMetric) bool {
	for _, p := range in.state.Policies.Prefix(key.group + "/") {
		if p.Metric == key.metric {
			return true
		}
		if p.Formula == "" {
			continue
		}

		f, err := policy.ParseFormula(p.Formula)
		if err == nil && slices.Contains(f.Metrics, key.metric) {
			return true
		}
	}
	return false
}

// explainMissing says why a custom metric has no sample in this round; "" if nothing is known, or the next sample is not due.
// It blames the source only if nothing else arrives, and all nodes could be asked.
func (c *census) explainMissing(metric string, isOverdue bool) string {
	a, group := c.arriving(), c.group.Name
	if !isOverdue && slices.Contains(a.used[group], metric) {
		return ""
	}

	// A metric with another name or group may always have arrived, so it is not said to arrive instead.
	var ended string
	if isOverdue {
		ended = "it is no longer pushed, but "
	}

	unused := a.unused[group]
	others := slices.DeleteFunc(slices.Clone(a.used[group]), func(m string) bool { return m == metric })
	similar := spell.Nearest(metric, unused)
	switch {
	case similar != "":
		return similar + " arrives instead, " + phrase.UnusedMetric
	case isOverdue && c.lacksNode:
		return "its samples are overdue, and a node that may have them does not respond"
	case a.strays[metric] != "":
		return ended + "group " + a.strays[metric] + " gets a metric of that name, " + phrase.UnusedMetric
	case len(unused) > 0:
		return ended + "the group gets " + reason.List(unused) + ", " + phrase.UnusedMetric
	case isOverdue && len(others) > 0:
		return "it is no longer pushed, although the group still gets " + reason.List(others)
	case isOverdue:
		return "its source has stopped pushing"
	}
	return ""
}

// missing returns the reading that explains the absence of a metric, if there is an explanation.
func (c *census) missing(metric string) (r fsm.Reading, isExplained bool) {
	if fsm.IsBuiltin(metric) {
		return r, false
	}

	r.Shared = c.shared.hasStopped(groupMetric{c.group.Name, metric}, c.now)
	r.Problem = reason.Shorten(c.explainMissing(metric, r.Shared))
	return r, r.Problem != ""
}
