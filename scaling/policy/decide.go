package policy

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Decide evaluates the policies of a group. The largest proposal wins, and then passes the restraints
// and limits. The evaluation shares the observation's slices.
func Decide(b *fsm.Basis, o *fsm.Observation) fsm.Evaluation {
	d := newDecider(b, o)
	if o.IsBurst() {
		d.decideBurst()
		return d.Evaluation
	}

	d.trackOverload()
	for _, p := range b.Policies {
		if p.ModeInForce() != fsm.ModeShadow {
			d.ask(p, d.trackGrowth(p))
		}
	}
	d.Blind = slices.ContainsFunc(b.Policies, d.lacksData)
	d.choose()
	d.limitToShards()
	d.returnFromPeriod()
	d.allowForOverload()
	d.restrain()
	d.undoTrial()
	d.keepConnections()
	d.limit()
	d.regretShrinking()
	d.noteShardLimit()
	return d.Evaluation
}

const (
	// rulesOfGrowth is the version of the rules that has added fixed parts, the stop of useless growth and safety.go.
	rulesOfGrowth = 2
	// rulesOfState has added shards.go, heap.go, latency.go, and the starting instances of a step.
	rulesOfState = 3
	// rulesOfPinnedLoad has added sessions.go, frozen shard maps, distorted overloads, and periods that end early.
	rulesOfPinnedLoad = 4
	// rulesOfOutages has added relief.go, slowdown.go, and load that a hash ties to instances.
	rulesOfOutages = 5
	newestRules    = rulesOfOutages
)

// decider is an evaluation in the making.
type decider struct {
	fsm.Evaluation
	basis        *fsm.Basis
	grow, shrink restraint
	traffic      traffic
}

func newDecider(b *fsm.Basis, o *fsm.Observation) decider {
	d := decider{basis: b, Evaluation: fsm.Evaluation{
		Observation: *o, From: b.Desired, Need: b.Desired, To: b.Desired, Findings: make([]fsm.Finding, 0, len(b.Policies)),
	}}
	if !b.Legacy {
		d.Rules = cmp.Or(b.MaxRules, newestRules)
	}
	d.grow, d.shrink = restraintsOf(b)
	d.adaptWindow()
	d.ShrinkWindow = fsm.Duration(d.shrink.window)
	return d
}

// ask adds a policy's finding.
func (d *decider) ask(p *fsm.Policy, growth fsm.Growth) {
	f := fsm.Finding{Policy: p.Name, Carry: d.basis.Memory.Last.Finding(p.Name).Carry, Growth: growth}
	switch {
	case !p.On():
		f.Verdict = fsm.VerdictDisabled
	case d.basis.Suspension(p.Name, d.At) != nil:
		f.Verdict = fsm.VerdictSuspended
		if p.Schedule != nil && d.Rules >= rulesOfPinnedLoad && d.wasResized() { // the new size stays after the suspension
			f.Carry[0] = 0
		}
	case p.Schedule != nil:
		d.schedule(p, &f)
	default:
		d.measure(p, &f)
	}
	d.Findings = append(d.Findings, f)
}

// applies reports whether a policy is on and not suspended.
func (d *decider) applies(p *fsm.Policy) bool {
	return p.On() && d.basis.Suspension(p.Name, d.At) == nil
}

// measure evaluates a policy that looks at a metric.
func (d *decider) measure(p *fsm.Policy, f *fsm.Finding) {
	last := d.basis.Memory.Last.Finding(p.Name)
	r, ok := readingFor(p, &d.Observation)
	switch {
	case !ok:
		d.fallBack(p, f, last.Since)
		d.awaitSample(p, f)
	case p.IsStep():
		d.step(p, f, r)
	default:
		d.track(p, f, r)
	}
}

// readingFor returns the reading of a policy's metric, and whether it is of use. A negative value is
// taken for an error code, unless the policy asks about negative values.
func readingFor(p *fsm.Policy, o *fsm.Observation) (fsm.Reading, bool) {
	r, ok := o.Reading(p.Metric)
	signed := p.Threshold < 0 || p.Threshold == 0 && p.Operator == fsm.Less
	return r, ok && (signed || r.Value >= 0 && r.Total >= 0)
}

// fallBack notes since when a policy has had no data, and proposes its fallback when that is due.
func (d *decider) fallBack(p *fsm.Policy, f *fsm.Finding, since int64) {
	f.Verdict = fsm.VerdictNoData
	if d.From == 0 && fsm.IsBuiltin(p.Metric) {
		return // there is nothing to measure
	}
	if f.Since = since; since == 0 || since > d.At.Unix() {
		f.Since = d.At.Unix()
	}
	if p.Fallback != nil && d.At.Sub(time.Unix(f.Since, 0)) >= p.Fallback.AfterOrDefault() {
		f.Verdict, f.Size = fsm.VerdictProposed, p.Fallback.Size
	}
}

// capacity is what one instance carries of a policy's metric.
func (d *decider) capacity(p *fsm.Policy) float64 {
	if d.Weight > 0 {
		return p.Target * d.Weight
	}
	return p.Target
}

// sizeFor rounds a need up. Within the tolerances the size stays.
func (d *decider) sizeFor(need float64) int {
	if need > float64(d.From)*(1+d.grow.tolerance) {
		return ceil(need)
	}
	return min(d.From, ceil(need*(1+d.shrink.tolerance)))
}

// choose makes the largest proposal the winner; of equal ones, the first by name.
func (d *decider) choose() {
	var winner *fsm.Finding
	for k := range d.Findings {
		if f := &d.Findings[k]; f.Proposes() && (winner == nil || f.Size > winner.Size) {
			winner = f
		}
	}
	if winner != nil {
		winner.Verdict, d.Winner, d.Need, d.To = fsm.VerdictWon, winner.Policy, winner.Size, winner.Size
	}
}

// basisOf returns the basis of a record, with the rules that decided it.
func basisOf(r *fsm.Record) *fsm.Basis {
	b := r.Basis
	b.Legacy, b.MaxRules = r.Evaluation.Rules == 0, min(r.Evaluation.Rules, newestRules)
	return &b
}

// Replay decides again on what a record has, by the rules of its time, and reports whether the answer is the same.
func Replay(r *fsm.Record) (fsm.Evaluation, bool) {
	was, e := &r.Evaluation, Decide(basisOf(r), &r.Evaluation.Observation)
	return e, e.To == was.To && e.Need == was.Need && e.Winner == was.Winner && slices.Equal(e.Clamps, was.Clamps) &&
		slices.EqualFunc(e.Findings, was.Findings, func(a, b fsm.Finding) bool { return a.Verdict == b.Verdict && a.Size == b.Size })
}

// ceil rounds up to a size that fits an int on every platform.
func ceil(v float64) int { return int(math.Ceil(min(v, 1e6) - 1e-9)) }

// Round keeps four digits of a value, and all before the point. More would only fill the log.
func Round(v float64) float64 { return roundTo(v, 1000) }

// roundTo keeps as many digits of a value as a power of ten has.
func roundTo(v, power float64) float64 {
	scale := 1.0
	for a := math.Abs(v); a != 0 && a*scale < power && scale < 1e18; {
		scale *= 10
	}
	return math.Round(v*scale) / scale
}
