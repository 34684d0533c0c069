package policy

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

// Explain says why a group has its size, and what would change it. It evaluates the policies
// in shadow, with the forecasts that it is given for them.
func Explain(group string, b fsm.Basis, shadows []fsm.Forecast, now time.Time) fsm.Why {
	e := b.Memory.Last
	why := fsm.Why{Group: group, Desired: b.Desired, At: e.At, Summary: summary(group, &b, now), Policies: []fsm.PolicyStatus{}}
	e.Forecasts = slices.Concat(e.Forecasts, shadows)
	b.Memory.Last.To = e.From // else a change by this evaluation would look like one by a user
	d := deciderOf(&fsm.Record{Basis: b, Evaluation: e})
	for _, p := range b.Policies {
		why.Policies = append(why.Policies, d.statusOf(p, now))
	}
	why.Learned, why.Overload = d.learned(), d.overloadText()
	if isCurrent := len(b.Policies) > 0 && now.Sub(e.At) <= maxAge; isCurrent && e.Limited > 0 {
		why.NotCounted = amount("requests", rounded(e.Limited)) + " exceed a rate limit or a connection limit; to serve them, raise service.limits"
	}

	if b.Suspension("", now) != nil {
		d.At = now
		why.Held = []string{d.suspensionText("")}
		return why
	}
	if len(b.Policies) == 0 || b.Desired != e.To {
		return why
	}
	for _, c := range e.Clamps {
		if c.Limit != phrase.LimitUndo { // why.Overload says it
			why.Held = append(why.Held, d.clampText(c))
		}
	}
	if text := d.shardLimitText(e.ShardLimit); text != "" && !slices.Contains(why.Held, text) {
		why.Held = append(why.Held, text)
	}
	why.Next = d.nextChanges()
	if b.Scaling.MaxHourlyCost > 0 && b.Price == 0 {
		why.Next = append(why.Next, "maxHourlyCost has no effect because this template version has no price")
	}
	return why
}

// maxAge is how old the newest evaluation may be before a reader is told. Without samples there is one a minute.
const maxAge = 90 * time.Second

func summary(group string, b *fsm.Basis, now time.Time) string {
	e, size := &b.Memory.Last, format.Count(b.Desired, "instance")
	switch {
	case len(b.Policies) == 0 && e.EndedPeriod.Policy != "" && e.EndedPeriod.Size != b.Desired && b.Desired == e.To:
		return fmt.Sprintf("%s has %s, and returns to %d: schedule %s was deleted", group, size, e.EndedPeriod.Size, e.EndedPeriod.Policy)
	case len(b.Policies) == 0:
		return fmt.Sprintf("%s stays at %s: it has no policy", group, size)
	case e.At.IsZero():
		return fmt.Sprintf("%s stays at %s: it has not been evaluated yet", group, size)
	case now.Sub(e.At) > maxAge:
		return fmt.Sprintf("%s stays at %s; the latest evaluation on this node is %s old", group, size, span(now.Sub(e.At)))
	case b.Desired != e.To:
		return fmt.Sprintf("%s was set to %s after its last evaluation", group, size)
	case e.To > e.From:
		return fmt.Sprintf("%s scales out from %d to %s", group, e.From, size)
	case e.To < e.From:
		return fmt.Sprintf("%s scales in from %d to %s", group, e.From, size)
	}
	return fmt.Sprintf("%s stays at %s", group, size)
}

func (d *decider) statusOf(p *fsm.Policy, now time.Time) fsm.PolicyStatus {
	st, suffix := fsm.PolicyStatus{Policy: p.Name, Mode: p.ModeInForce()}, ""
	if st.Mode == fsm.ModeShadow && !d.At.IsZero() {
		if suffix = " (shadow mode, no effect)"; p.EvaluationPeriods > 1 {
			suffix = " (shadow mode, based on one evaluation, no effect)"
			p = new(*p)
			p.EvaluationPeriods = 1
		}
		d = d.whatIf(p, d.basis.Memory.Totals(p.Metric))
	}
	f := d.Finding(p.Name)
	st.Verdict, st.Reason = f.Verdict, d.findingText(p)+suffix
	if f.Proposes() {
		st.Size = &f.Size
	}
	left := stepCooldownEnd(d.basis, p).Sub(now)
	if p.TracksLoad() {
		left = max(d.basis.Memory.GrewAt.Add(d.grow.cooldown).Sub(now), d.basis.ScaledAt.Add(d.shrink.cooldown).Sub(now))
	}
	st.CooldownLeft = fsm.Duration(max(0, left).Round(time.Second))
	return st
}

// whatIf asks one policy again, as if it were on. totals are its recent ones, ending with the present.
func (d *decider) whatIf(p *fsm.Policy, totals []float64) *decider {
	b, o, on := *d.basis, d.Observation, *p
	on.Mode, b.Policies = fsm.ModeOn, []*fsm.Policy{&on}
	for _, other := range d.basis.Policies { // a policy in shadow has learnt nothing itself
		if !p.On() && other.On() && other.TracksLoad() && other.Metric == p.Metric {
			b.Memory.Last.Findings = []fsm.Finding{{Policy: p.Name, Carry: d.Finding(other.Name).Carry}}
		}
	}
	// The memory has this observation already.
	b.Memory.Loads, b.Memory.Last.At = []fsm.RecentLoad{{Metric: p.Metric, Totals: totals[:max(0, len(totals)-1)]}}, o.At.Add(-o.Interval.Std())
	again := newDecider(&b, &o)
	again.Overload, again.Capacity = d.Overload, d.Capacity
	again.ask(&on, fsm.Growth{})
	return &again
}

// nextChanges says at which loads the policies that track them would change the size.
func (d *decider) nextChanges() (list []string) {
	if d.ShardLimit != "" { // more of the same load changes nothing
		return nil
	}
	if d.isOverloaded() { // the targets say little about a group that fails to keep up
		return []string{"until the overload ends, the size also depends on whether more instances raise throughput"}
	}

	if slices.ContainsFunc(d.Findings, func(f fsm.Finding) bool { return d.holdsGrowth(&f.Growth) }) {
		return []string{"scales out again if the metric rises, or if requests begin to wait"}
	}

	least, most := d.bounds()
	most = min(most, d.limitWith(noLimit).size)
	if loads := d.loadsFor(d.To); d.To < most && len(loads) > 0 {
		list = append(list, "scales out above about "+strings.Join(loads, " or "))
	}
	if loads := d.loadsFor(d.To - 1); d.To > least && !d.Blind && d.breachedPolicy() == "" && len(loads) > 0 {
		list = append(list, fmt.Sprintf("scales in after %s at or below about %s", span(d.shrink.window), strings.Join(loads, " and ")))
	}
	if _, follows := d.sizeForCapacity(); follows {
		list = append(list, fmt.Sprintf("also follows the requests, at %s per instance", amount("requests", rounded(d.learnedCapacity()))))
	}
	return list
}

// loadsFor lists, for each tracked metric, the greatest steady load at which no policy proposes more than a size. Forecasts and queues are left out.
func (d *decider) loadsFor(size int) (loads []string) {
	present := *d
	present.Forecasts = nil
	for _, r := range d.Readings {
		if mean, ok := d.meanFor(r, size); ok {
			loads = append(loads, amount(r.Metric, rounded(mean))+" per instance")
			continue
		}

		most := math.Inf(1)
		for _, p := range d.basis.Policies {
			if _, ok := readingFor(p, &d.Observation); !ok || p.Metric != r.Metric || !p.TracksLoad() || !d.applies(p) {
				continue
			}
			low, high := 0.0, 2*float64(size)*d.capacity(p)
			for range 20 {
				middle := (low + high) / 2
				present.Readings = []fsm.Reading{{Metric: r.Metric, Total: middle}}
				if present.whatIf(p, slices.Repeat([]float64{middle}, fsm.RecentSamples)).Findings[0].Size > size {
					high = middle
				} else {
					low = middle
				}
			}
			most = min(most, low)
		}
		if !math.IsInf(most, 1) {
			loads = append(loads, amount(r.Metric, rounded(most)))
		}
	}
	return loads
}
