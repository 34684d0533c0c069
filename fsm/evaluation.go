package fsm

import (
	"slices"
	"time"
)

// Reading is one metric of a group at one evaluation.
type Reading struct {
	// Metric is its name.
	Metric string `json:"metric"`
	// Value is the mean of the instances, Total their sum. A number for the group as a whole is both.
	Value float64 `json:"value"`
	Total float64 `json:"total"`
	// Partial is set if the part of a living node is missing.
	Partial bool `json:"partial,omitempty"`
	// Problem says why there is no value, such as that a query has failed.
	Problem string `json:"problem,omitempty"`
}

// Forecast is the load that a predictive policy expects at most, until an instance launched now serves.
type Forecast struct {
	Policy string `json:"policy"`
	// Load is a total of the policy's metric.
	Load float64 `json:"load"`
}

// Observation is what the leader has found out about a group for one evaluation.
type Observation struct {
	At time.Time `json:"at"`
	// Interval is the time between two evaluations.
	Interval Duration `json:"interval,omitzero"`
	// Readings lacks the metrics without a sample.
	Readings []Reading `json:"readings,omitempty"`
	// Serving is the number of healthy instances; at most the size while a rollout divides the traffic.
	Serving int `json:"serving,omitempty"`
	// Weight is what an instance carries on average, as a multiple of a policy's target; 0 means 1.
	Weight float64 `json:"weight,omitempty"`
	// Startup is how long an instance takes from its launch until it is healthy.
	Startup Duration `json:"startup,omitzero"`
	// Forecasts lacks the policies whose forecast is no better than the present load.
	Forecasts []Forecast `json:"forecasts,omitempty"`
	// CatchingUp is set while a new leader completes the history that forecasts are made of.
	CatchingUp bool `json:"catchingUp,omitempty"`
}

// Horizon is how far a forecast must look: until an instance serves that the next evaluation launches.
func (o *Observation) Horizon() time.Duration { return o.Startup.Std() + o.Interval.Std() }

// Reading returns a metric's reading, and whether it has a value.
func (o *Observation) Reading(metric string) (Reading, bool) {
	for k := range o.Readings {
		if r := &o.Readings[k]; r.Metric == metric {
			return *r, r.Problem == "" && finite(r.Value) && finite(r.Total)
		}
	}
	return Reading{}, false
}

// Forecast returns the load that a policy expects, if it has a forecast.
func (o *Observation) Forecast(policy string) (float64, bool) {
	for _, f := range o.Forecasts {
		if f.Policy == policy {
			return f.Load, true
		}
	}
	return 0, false
}

// Finding is what one policy made of an observation: a [Proposal] without words.
type Finding struct {
	Policy  string  `json:"policy"`
	Verdict Verdict `json:"verdict"`
	// Size is the proposed size.
	Size int `json:"size,omitempty"`
	// Breaches counts the evaluations in a row that were beyond a step policy's threshold.
	Breaches int `json:"breaches,omitempty"`
	// Load is what the size was chosen for, with the reserve.
	Load float64 `json:"load,omitempty"`
	// Carry is what the policy has learnt and hands to its next evaluation.
	Carry [2]float64 `json:"carry,omitzero"`
	// Since is when the metric went missing, or when a schedule's period begins, in seconds of Unix time.
	Since int64 `json:"since,omitempty"`
}

// Proposes reports whether Size means something.
func (f *Finding) Proposes() bool { return f.Verdict == VerdictProposed || f.Verdict == VerdictWon }

// Evaluation is an observation with what was decided on it. It has no sentences: they are written for a reader.
type Evaluation struct {
	Observation
	// Findings are those of the policies that are not in shadow, by name.
	Findings []Finding `json:"findings,omitempty"`
	// From and To are the desired sizes before and after. Need is the largest proposal, or From.
	From int `json:"from"`
	Need int `json:"need"`
	To   int `json:"to"`
	// ShrinkWindow is how long the need is remembered.
	ShrinkWindow Duration `json:"shrinkWindow,omitzero"`
	// Blind is set if the need may be larger, because data is missing.
	Blind bool `json:"blind,omitempty"`
	// Clamps lead from Need to To.
	Clamps []Clamp `json:"clamps,omitempty"`
	// Winner is the policy that has set the size.
	Winner string `json:"winner,omitempty"`
}

// Finding returns that of a policy; its verdict is empty if there is none.
func (e *Evaluation) Finding(policy string) Finding {
	for k := range e.Findings {
		if e.Findings[k].Policy == policy {
			return e.Findings[k]
		}
	}
	return Finding{}
}

// Repeats reports whether e and an earlier evaluation keep the same size with the same verdicts.
func (e *Evaluation) Repeats(last *Evaluation) bool {
	return !last.At.IsZero() && e.From == e.To && last.From == e.From && last.To == e.To &&
		slices.EqualFunc(e.Clamps, last.Clamps, func(a, b Clamp) bool { return a.Limit == b.Limit }) &&
		slices.EqualFunc(e.Findings, last.Findings, func(a, b Finding) bool {
			return a.Policy == b.Policy && (a.Since == b.Since || !last.isOfRound()) && (a.Verdict == b.Verdict || a.Proposes() && b.Proposes())
		})
}

// isOfRound is false for an evaluation that was read from the row of a [RecordDecision].
func (e *Evaluation) isOfRound() bool { return e.Interval != 0 }

// triggers reports whether the evaluation starts a policy's cooldown. Policies that proposed to grow
// beside the winner have what they wanted: else each would add instances for the same load in turn.
func (e *Evaluation) triggers(policy string) bool {
	if e.To == e.From {
		return false
	}
	f := e.Finding(policy)
	return policy == e.Winner || e.To > e.From && f.Proposes() && f.Size > e.From
}

// Basis is all that an evaluation of a group needs from the state.
type Basis struct {
	// MinSize, MaxSize and Desired are the group's.
	MinSize int     `json:"minSize"`
	MaxSize int     `json:"maxSize"`
	Desired int     `json:"desired"`
	Scaling Scaling `json:"scaling,omitzero"`
	// Price is that of an instance for an hour, if the cost is limited.
	Price float64 `json:"price,omitempty"`
	// ScaledAt is the last change of size or the creation of the group, WokenAt its last wake.
	ScaledAt time.Time `json:"scaledAt,omitzero"`
	WokenAt  time.Time `json:"wokenAt,omitzero"`
	// Policies are in the order of their names.
	Policies []*Policy `json:"policies"`
	// Suspensions are those that concern the group, ended ones too.
	Suspensions []*Suspension `json:"suspensions,omitempty"`
	Memory      Memory        `json:"memory,omitzero"`
}

// BasisOf returns the basis of a group's next evaluation.
func (s *State) BasisOf(g *Group) Basis {
	b := Basis{MinSize: g.MinSize, MaxSize: g.MaxSize, Desired: g.Desired, Scaling: g.Scaling, ScaledAt: g.LastScaledAt, WokenAt: g.WokenAt}
	if b.ScaledAt.IsZero() {
		b.ScaledAt = g.CreatedAt
	}
	if g.Scaling.MaxHourlyCost > 0 {
		b.Price = s.PriceOf(g)
	}
	prefix := g.Name + "/"
	b.Policies = collect(s.Policies.Prefix(prefix))
	if all, ok := s.Suspensions.Get("/"); ok {
		b.Suspensions = append(b.Suspensions, all)
	}
	for _, own := range s.Suspensions.Prefix(prefix) {
		b.Suspensions = append(b.Suspensions, own)
	}
	if m, ok := s.Memories.Get(g.Name); ok {
		b.Memory = *m
	} else {
		b.Memory = s.memoryOfDecisions(g.Name)
	}
	return b
}

// Suspension returns the one in force for a policy, or for "" that of the whole group; nil for none.
func (b *Basis) Suspension(policy string, now time.Time) *Suspension {
	for _, s := range b.Suspensions {
		if s.Policy == policy && s.InForce(now) {
			return s
		}
	}
	return nil
}

// Advance makes b the basis of the evaluation after e, as [RecordRound] does in the state.
// It changes nothing that b shares with a state or a copy.
func (b *Basis) Advance(e *Evaluation) {
	b.Memory.remember(b, e)
	if e.To == e.From {
		return
	}
	b.Desired, b.ScaledAt, b.Policies = e.To, e.At, slices.Clone(b.Policies)
	for k, p := range b.Policies {
		if e.triggers(p.Name) {
			b.Policies[k] = new(*p)
			b.Policies[k].LastTriggeredAt = e.At
		}
	}
}

// changedSince reports whether a policy, a suspension or the memory is newer than a revision.
func (b *Basis) changedSince(revision uint64) bool {
	return b.Memory.Revision > revision ||
		slices.ContainsFunc(b.Policies, func(p *Policy) bool { return p.Revision > revision }) ||
		slices.ContainsFunc(b.Suspensions, func(s *Suspension) bool { return s.Revision > revision })
}
