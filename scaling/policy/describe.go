package policy

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/text/phrase"
	"github.com/pacelinehq/paceline/internal/text/spell"
)

// Describe fills in the metrics, proposals and sentences of a decision from its record, if it has one.
func Describe(decision *fsm.Decision) {
	if decision.Record == nil {
		return
	}
	d := deciderOf(decision.Record)
	decision.Metrics, decision.Proposals, decision.Clamps, decision.Reason = map[string]float64{}, nil, d.Clamps, d.reason()
	for _, r := range d.Readings {
		if _, ok := d.Reading(r.Metric); ok {
			decision.Metrics[r.Metric] = r.Value
		}
	}
	for _, p := range d.basis.Policies {
		f := d.Finding(p.Name)
		if f.Verdict == "" {
			continue
		}
		q := fsm.Proposal{
			Policy: p.Name, Metric: p.Metric, Operator: p.Operator, Threshold: p.Threshold, Periods: p.EvaluationPeriods,
			Breaches: f.Breaches, Size: f.Size, Verdict: f.Verdict, Reason: d.findingText(p),
		}
		if r, ok := readingFor(p, &d.Observation); ok {
			q.Value = &r.Value
		}
		if won := d.Finding(d.Winner); f.Verdict == fsm.VerdictProposed && won.Proposes() {
			q.Reason += fmt.Sprintf("; %s won with %d", d.Winner, won.Size)
		}
		decision.Proposals = append(decision.Proposals, q)
	}
}

// Reason is an evaluation as one sentence.
func Reason(r *fsm.Record) string { return deciderOf(r).reason() }

// deciderOf returns the decider as it was at the end of a recorded evaluation.
func deciderOf(r *fsm.Record) *decider {
	d := newDecider(basisOf(r), &r.Evaluation.Observation)
	d.Evaluation = r.Evaluation
	if d.adaptsWindow() && d.ShrinkWindow > 0 {
		d.shrink.window = d.ShrinkWindow.Std()
	}
	return &d
}

func (d *decider) reason() string {
	text := "no change: "
	switch {
	case d.To > d.From:
		text = fmt.Sprintf("scale out from %d to %d: ", d.From, d.To)
	case d.To < d.From:
		text = fmt.Sprintf("scale in from %d to %d: ", d.From, d.To)
	}
	if d.UndoesTrial() {
		return text + d.undoneText()
	}
	if len(d.Clamps) > 0 && d.Clamps[0].Limit == phrase.LimitPeriod {
		var parts []string
		for _, c := range d.Clamps {
			parts = append(parts, d.clampText(c))
		}
		return text + strings.Join(parts, ", ")
	}
	p := d.tellingPolicy()
	if p == nil {
		return text + "the group has no enabled policy"
	}
	text += p.Name + ": " + d.findingText(p)
	for _, c := range d.Clamps {
		if p.Schedule == nil || c.Limit != phrase.LimitFloor && c.Limit != phrase.LimitCeiling || d.Finding(p.Name).Verdict != fsm.VerdictActive {
			text += ", " + d.clampText(c)
		}
	}
	return text
}

// tellingPolicy is the winner, or else the policy that came closest to acting.
func (d *decider) tellingPolicy() (best *fsm.Policy) {
	order := []fsm.Verdict{
		fsm.VerdictDisabled, fsm.VerdictInactive, fsm.VerdictSuspended, fsm.VerdictActive, fsm.VerdictNotBreached,
		fsm.VerdictNoData, fsm.VerdictPending, fsm.VerdictCooldown, fsm.VerdictWon,
	}
	highest := -1
	for _, p := range d.basis.Policies {
		if p.Name == d.Winner {
			return p
		}
		if rank := slices.Index(order, d.Finding(p.Name).Verdict); rank > highest {
			best, highest = p, rank
		}
	}
	return best
}

// findingText is what a policy made of the evaluation, as a sentence.
func (d *decider) findingText(p *fsm.Policy) string {
	f := d.Finding(p.Name)
	r, ok := readingFor(p, &d.Observation)
	switch {
	case f.Verdict == "":
		return "new or changed; takes effect at the next evaluation"
	case f.Verdict == fsm.VerdictDisabled:
		return "the policy is disabled"
	case f.Verdict == fsm.VerdictSuspended:
		return d.suspensionText(p.Name)
	case p.Schedule != nil:
		return d.scheduleText(p.Schedule, f)
	case d.IsBurst() && f.Proposes() && (p.Name == d.Winner || d.At.After(d.basis.Memory.Last.At)):
		return d.burstText(f)
	case !ok:
		return d.missingText(p, f, r)
	case d.holdsGrowth(&f.Growth) && f.Verdict != fsm.VerdictNotBreached:
		return d.heldGrowthText(p, &f.Growth, r)
	case p.IsStep():
		return d.stepText(p, f, r) + warningText(r)
	}
	return d.needText(p, f, r) + warningText(r)
}

// warningText is what to append to a finding whose reading came with a warning.
func warningText(r fsm.Reading) string {
	if r.Warning == "" {
		return ""
	}
	return "; the value may be incomplete, because Prometheus warns: " + r.Warning
}

// rounded keeps two significant digits of a load below 10, and drops the fraction of a larger one.
func rounded(load float64) float64 {
	if load < 10 {
		short, _ := strconv.ParseFloat(strconv.FormatFloat(load, 'g', 2, 64), 64) // it parses what it has formatted
		return short
	}
	return math.Round(load)
}

func (d *decider) missingText(p *fsm.Policy, f fsm.Finding, r fsm.Reading) string {
	text := fmt.Sprintf("no %s sample in this evaluation; one is needed every %s", p.Metric, d.Interval)
	if d.countsSamples(p) || (d.Rules >= rulesOfGrowth && !fsm.IsBuiltin(p.Metric)) {
		text = fmt.Sprintf("no %s sample in this evaluation; one is needed at least every minute", p.Metric)
	}
	switch {
	case r.Metric != "":
		text = fmt.Sprintf("no value for %s: %s", p.Metric, cmp.Or(r.Problem, "it is "+number(min(r.Value, r.Total))))
	case f.Breaches > 0:
		text = fmt.Sprintf("%s was %s for %s; waiting for the next sample", p.Metric, thresholdText(p), d.periodsText(p, f))
	case d.From == 0 && fsm.IsBuiltin(p.Metric):
		return fmt.Sprintf("no %s sample because the group has no instances", p.Metric)
	case p.Metric == "requests":
		text = "no requests sample; requests are measured only for groups with a route"
	case !fsm.IsBuiltin(p.Metric):
		var builtin []string
		for _, m := range fsm.BuiltinMetrics() {
			builtin = append(builtin, m.Name)
		}
		if d.From == 0 {
			text += "; the group has no instances, so only a push from outside the group can start one"
		}
		text += spell.DidYouMean(spell.Nearest(p.Metric, builtin))
	}
	switch since := time.Unix(f.Since, 0); {
	case f.Proposes():
		text += fmt.Sprintf("; after %s without data, proposes its fallback size of %d", span(d.At.Sub(since).Truncate(time.Second)), f.Size)
	case p.Fallback != nil && f.Since != 0:
		text += fmt.Sprintf("; its fallback size of %d applies in %s", p.Fallback.Size, d.until(since.Add(p.Fallback.AfterOrDefault())))
	}
	return text
}

func (d *decider) stepText(p *fsm.Policy, f fsm.Finding, r fsm.Reading) string {
	value := r.Value
	if f.Verdict == fsm.VerdictNotBreached {
		return fmt.Sprintf("%s is %s, not %s", p.Metric, number(value), thresholdText(p))
	}
	text := fmt.Sprintf("%s is %s, %s for %s", p.Metric, number(value), thresholdText(p), d.periodsText(p, f))
	switch {
	case f.Proposes():
		return fmt.Sprintf("%s; proposes %d", text, f.Size)
	case f.Verdict == fsm.VerdictPending && f.Breaches >= p.EvaluationPeriods && d.awaitsStarts(p, r):
		return fmt.Sprintf("%s; waiting for %s to take the load", text, format.Count(d.startingFor(p, r), "starting instance"))
	case f.Verdict == fsm.VerdictPending:
		return text + "; waiting"
	}
	text += "; cooldown for another " + d.until(stepCooldownEnd(d.basis, p))
	if waitsForGroup(d.basis, p) {
		return text + " after the group's last resize"
	}
	return text + " after the policy's last change"
}

// periodsText counts the breaches of a step policy. The periods of a pushed metric are its samples.
func (d *decider) periodsText(p *fsm.Policy, f fsm.Finding) string {
	unit := "samples"
	if !d.countsSamples(p) || p.DefinesMetric() {
		unit = "evaluations"
	}
	return fmt.Sprintf("%d of %d %s", f.Breaches, max(p.EvaluationPeriods, 1), unit)
}

func thresholdText(p *fsm.Policy) string {
	words := map[fsm.Operator]string{fsm.Greater: "above", fsm.Less: "below", fsm.GreaterEqual: "at or above", fsm.LessEqual: "at or below"}
	return words[p.Operator] + " " + number(p.Threshold)
}

func (d *decider) scheduleText(s *fsm.Schedule, f fsm.Finding) string {
	const layout = "Mon 2 Jan 15:04 MST"
	start, err := periodStart(s, d.At)
	switch {
	case err != nil:
		return "its schedule " + err.Error()
	case f.Proposes():
		return fmt.Sprintf("its period has ended; proposes %d, the size before the period", f.Size)
	case f.Verdict == fsm.VerdictActive:
		return fmt.Sprintf("%s until %s", boundsText(s), start.Add(s.Duration.Std()).Format(layout))
	}
	return fmt.Sprintf("next period starts %s: %s", start.Format(layout), boundsText(s))
}

func boundsText(s *fsm.Schedule) string {
	switch {
	case s.Ceiling == nil:
		return fmt.Sprintf("at least %d", s.Floor)
	case s.Floor == 0:
		return fmt.Sprintf("at most %d", *s.Ceiling)
	}
	return fmt.Sprintf("%d to %d", s.Floor, *s.Ceiling)
}

func (d *decider) suspensionText(policy string) string {
	s := d.basis.Suspension(policy, d.At)
	if s == nil {
		return "was suspended"
	}
	text := "suspended"
	if s.Group == "" {
		text = "all groups are suspended"
	}
	if !s.Until.IsZero() {
		text += " for another " + d.until(s.Until)
	}
	return text + ": " + s.Reason
}

// clampText says what has held the size, and for how long.
func (d *decider) clampText(c fsm.Clamp) string {
	if text := cmp.Or(d.overloadClampText(c), d.shardLimitText(c.Limit)); text != "" {
		return text
	}

	waits := "scale-in delayed"
	if d.grows() {
		waits = "scale-out delayed"
	}
	if c.To != d.From {
		waits = "further " + waits
	}
	switch c.Limit {
	case phrase.LimitPeriod:
		return fmt.Sprintf("%s was changed or deleted, and the size before its period was %d", cmp.Or(d.EndedPeriod.Policy, "a schedule"), c.To)
	case phrase.LimitData:
		return "no scale-in while a metric is missing or incomplete"
	case phrase.LimitZero:
		return "scale-in goes in steps: the metric is 0 while requests arrive, so its source may be broken"
	case phrase.LimitConnected:
		return "open connections keep 1 instance"
	case phrase.LimitHistory:
		return "no scale-in while the leader is fetching history"
	case phrase.LimitBreach:
		return fmt.Sprintf("no scale-in while %s is breaching its threshold", d.breachedPolicy())
	case phrase.LimitWindow:
		mark, _ := d.windowMark()
		window, what := d.restraint().window, "the required size was"
		if mark.Assumed {
			what = "the group started at or was set to"
		}
		return fmt.Sprintf("%s for %s: %s %d within the last %s (window)", waits, d.until(time.Unix(mark.At, 0).Add(window)), what, mark.Size, span(window))
	case phrase.LimitCooldown:
		return fmt.Sprintf("%s for %s: the size changed within the last %s (cooldown)", waits, d.until(d.cooldownEnd()), span(d.restraint().cooldown))
	case phrase.LimitFloor, phrase.LimitCeiling:
		return fmt.Sprintf("a schedule's %s is %d", c.Limit, c.To)
	case phrase.LimitSuspended:
		return d.suspensionText("")
	case phrase.LimitMin:
		return fmt.Sprintf("%s requires %d", c.Limit, c.To)
	}
	return fmt.Sprintf("%s allows %d", c.Limit, c.To)
}

// Rule says in a few words what a policy does.
func Rule(p *fsm.Policy) string {
	switch s := p.Schedule; {
	case s != nil:
		return fmt.Sprintf("%s for %s from %q %s", boundsText(s), span(s.Duration.Std()), s.Cron, cmp.Or(s.TimeZone, "UTC"))
	case p.Type == fsm.PolicyTarget:
		return amount(p.Metric, p.Target) + " per instance"
	case p.Type == fsm.PolicyPredictive:
		return fmt.Sprintf("%s per instance, using a forecast that is exceeded at most %s%% of the time", amount(p.Metric, p.Target), number(100*p.AboveOrDefault()))
	}
	unit := ""
	if p.AdjustmentType == fsm.Percentage {
		unit = "%"
	}
	text := fmt.Sprintf("%s %s, %d in a row: %s by %d%s", p.Metric, thresholdText(p), p.EvaluationPeriods, p.Direction, p.Adjustment, unit)
	for _, s := range p.Steps {
		text += fmt.Sprintf(", by %d%s beyond %s", s.Adjustment, unit, number(s.Threshold))
	}
	return text
}

// amount is a value with the unit of its metric.
func amount(metric string, v float64) string {
	switch metric {
	case "requests":
		return number(v) + " requests/s"
	case "cpu", "memory":
		return number(v) + "% " + metric
	}
	return number(v) + " " + metric
}

// number writes a value with as many digits as a reader wants to see.
func number(v float64) string {
	if a := math.Abs(v); a >= 1000 && a < 1e15 {
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	return strconv.FormatFloat(v, 'g', 4, 64)
}

// until is the time from the evaluation to t.
func (d *decider) until(t time.Time) string { return span(max(0, t.Sub(d.At))) }

// span writes "5m" for "5m0s". It rounds up: "for another 0s" would be a lie.
func span(d time.Duration) string {
	return format.Duration((d + time.Second - 1).Truncate(time.Second))
}
