package fsm

import (
	"slices"
	"time"
)

// Reading is one metric of a group at one evaluation.
type Reading struct {
	// Metric is its name.
	Metric string `json:"metric"`
	// Value is the mean across instances, and Total the sum. They are equal for a group-level metric.
	Value float64 `json:"value"`
	Total float64 `json:"total"`
	// Partial is true if data from a live node is missing, or Prometheus has returned a warning.
	Partial bool `json:"partial,omitempty"`
	// Problem is why there is no value, such as a failed query.
	Problem string `json:"problem,omitempty"`
	// Warning is the warning of Prometheus that has made the reading partial.
	Warning string `json:"warning,omitempty"`
	// Repeated is true if the source has given no new value since the last reading that step policies counted.
	Repeated bool `json:"repeated,omitempty"`
	// Shared is true for a value of the whole group: one that was pushed for it, or the result of a query or formula.
	// Together with Problem, it means that a value which used to be pushed is overdue.
	Shared bool `json:"shared,omitempty"`
	// Saturated is true for cpu if the instances each keep a core busy, or all of a smaller share.
	Saturated bool `json:"saturated,omitempty"`
	// Every is the time between two values of a source that is slower than the evaluations.
	Every Duration `json:"every,omitzero"`
	// Newest is the memory of the instance that became healthy last, if a policy uses that metric.
	Newest float64 `json:"newest,omitempty"`
	// Others is the mean across the instances that do not own the busiest shard, in a group that routes by shard.
	Others float64 `json:"others,omitempty"`
}

// Forecast is the peak load that a predictive policy expects before an instance launched now can serve.
type Forecast struct {
	Policy string `json:"policy"`
	// Load is the forecast sum of the policy's metric, without the fixed part of its last finding.
	Load float64 `json:"load"`
}

// Observation is what the leader has found out about a group for one evaluation.
type Observation struct {
	At time.Time `json:"at"`
	// Interval is the time between two evaluations.
	Interval Duration `json:"interval,omitzero"`
	// Readings are the metric values. Metrics without samples are omitted.
	Readings []Reading `json:"readings,omitempty"`
	// Serving is the number of healthy instances, capped at the group's size while a rollout splits traffic.
	Serving int `json:"serving,omitempty"`
	// Starting is the number of instances that are not healthy yet, without those that take unusually long.
	Starting int `json:"starting,omitempty"`
	// Weight is the average capacity per instance, as a multiple of a policy's target; 0 means 1.
	Weight float64 `json:"weight,omitempty"`
	// Startup is how long an instance takes from its launch until it is healthy.
	Startup Duration `json:"startup,omitzero"`
	// Forecasts are the load forecasts. Policies whose forecast is no better than the current load are omitted.
	Forecasts []Forecast `json:"forecasts,omitempty"`
	// CatchingUp is true while a new leader is still collecting the history that forecasts need.
	CatchingUp bool `json:"catchingUp,omitempty"`
	// Completed is the requests per second that got a response other than 5xx or 429 from an instance.
	Completed float64 `json:"completed,omitempty"`
	// TimedOut is the requests per second that timed out, found the proxy's queue full, or were abandoned by many clients.
	TimedOut float64 `json:"timedOut,omitempty"`
	// RollingOut is true while a rollout replaces the group's instances.
	RollingOut bool `json:"rollingOut,omitempty"`
	// SlowScaleIn is why the default shrink window does not follow the startup time: "sessions", "connections" or
	// "unknownStartup".
	SlowScaleIn string `json:"slowScaleIn,omitempty"`
	// Connected is true while tunnels, TCP connections or event streams to the group are open.
	Connected bool `json:"connected,omitempty"`
	// Burst is present if the group grew between two regular evaluations. The readings are those of the earlier one.
	Burst Burst `json:"burst,omitzero"`
	// Shards is present if the group routes by shard.
	Shards RoutedShards `json:"shards,omitzero"`
	// Sticky is true if the group has sticky sessions, which stay on their instances when it grows.
	Sticky bool `json:"sticky,omitempty"`
	// Idle is the number of healthy instances that get almost none of the load, in a group with sticky sessions or a Hash.
	Idle int `json:"idle,omitempty"`
	// Hash is what assigns requests to instances, if growth can move them: "address", "session", "shard", or the key of
	// the balancer "hash", such as "header:Tenant".
	Hash string `json:"hash,omitempty"`
	// NoneCompleted is true if HTTP requests arrived at the proxies, and none succeeded. Without it, a missing Completed
	// may mean that responses are not counted.
	NoneCompleted bool `json:"noneCompleted,omitempty"`
	// DeliveryTimeouts is true if an alarm, a message or a task has timed out or hung within the last minute.
	DeliveryTimeouts bool `json:"deliveryTimeouts,omitempty"`
	// Limited is the requests per second that the service's limits would refuse at any size. They are no load.
	Limited float64 `json:"limited,omitempty"`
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

// Finding is one policy's result in an evaluation: a Proposal in machine-readable form.
type Finding struct {
	Policy  string  `json:"policy"`
	Verdict Verdict `json:"verdict"`
	// Size is the proposed size.
	Size int `json:"size,omitempty"`
	// Breaches is the number of consecutive periods that breached a step policy's threshold.
	Breaches int `json:"breaches,omitempty"`
	// Load is the load that the size was computed for, including headroom.
	Load float64 `json:"load,omitempty"`
	// Carry is the learned state that the policy passes to its next evaluation.
	Carry [2]float64 `json:"carry,omitzero"`
	// Since is when the metric went missing, or when a schedule's period begins, in seconds of Unix time.
	Since int64 `json:"since,omitempty"`
	// Growth is what the policy has learned about a per-instance metric.
	Growth Growth `json:"growth,omitzero"`
}

// Proposes reports whether Size means something.
func (f *Finding) Proposes() bool { return f.Verdict == VerdictProposed || f.Verdict == VerdictWon }

// Evaluation holds the observed inputs and the outcome of one autoscaler evaluation, in machine-readable form.
type Evaluation struct {
	Observation
	// Findings are the results of the policies that are not in shadow mode, by name.
	Findings []Finding `json:"findings,omitempty"`
	// From and To are the desired sizes before and after. Need is the largest proposal, or From.
	From int `json:"from"`
	Need int `json:"need"`
	To   int `json:"to"`
	// ShrinkWindow is the stabilization window for scaling in.
	ShrinkWindow Duration `json:"shrinkWindow,omitzero"`
	// RegretWindow is present while the default shrink window is lengthened, because the group ran short of capacity
	// soon after scaling in.
	RegretWindow Duration `json:"regretWindow,omitzero"`
	// Blind is true if data is missing, so the required size may be underestimated.
	Blind bool `json:"blind,omitempty"`
	// Clamps are the limits that were applied to Need to arrive at To.
	Clamps []Clamp `json:"clamps,omitempty"`
	// Winner is the policy that determined the size.
	Winner string `json:"winner,omitempty"`
	// Rules is the version of the rules that decided; absent for those from before feature level 11.
	Rules int `json:"rules,omitempty"`
	// Overload is present while requests keep waiting or timing out.
	Overload Overload `json:"overload,omitzero"`
	// Capacity is what an earlier overload has shown one instance to handle.
	Capacity LearnedCapacity `json:"capacity,omitzero"`
	// Usual is how the group has served its requests while it was not overloaded.
	Usual Pace `json:"usual,omitzero"`
	// ShardLimit is why more instances could not take the group's load: "shards" if each shard has an instance already,
	// "hotShard" if the load is that of the busiest shard, "frozenShards" if the shard map is frozen, or "stickySessions" if
	// sessions or a hash keep the load away from idle instances.
	ShardLimit string `json:"shardLimit,omitempty"`
	// EndedPeriod is present until the group has returned to its size from before a schedule that was changed or deleted.
	EndedPeriod EndedPeriod `json:"endedPeriod,omitzero"`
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
	return !last.At.IsZero() && e.From == e.To && last.From == e.From && last.To == e.To && last.Overload.State == e.Overload.State &&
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

// Basis is the cluster state that an autoscaler evaluation of a group depends on.
type Basis struct {
	// MinSize, MaxSize and Desired are the group's size limits and desired size.
	MinSize int     `json:"minSize"`
	MaxSize int     `json:"maxSize"`
	Desired int     `json:"desired"`
	Scaling Scaling `json:"scaling,omitzero"`
	// Price is the price per instance-hour, if a cost limit is set.
	Price float64 `json:"price,omitempty"`
	// ScaledAt is when the group was last resized or created, and WokenAt when a request last scaled it up from zero.
	ScaledAt time.Time `json:"scaledAt,omitzero"`
	WokenAt  time.Time `json:"wokenAt,omitzero"`
	// Policies are the group's policies, sorted by name.
	Policies []*Policy `json:"policies"`
	// Suspensions are the suspensions that apply to the group, including expired ones.
	Suspensions []*Suspension `json:"suspensions,omitempty"`
	Memory      Memory        `json:"memory,omitzero"`
	// Legacy selects the rules from before [LevelOperations]. A record has [Evaluation.Rules] in its place.
	Legacy bool `json:"-"`
	// MaxRules selects an earlier version of the rules; 0 means the newest one.
	MaxRules int `json:"-"`
}

// BasisOf returns the basis of a group's next evaluation.
func (s *State) BasisOf(g *Group) Basis {
	b := Basis{MinSize: g.MinSize, MaxSize: g.MaxSize, Desired: g.Desired, Scaling: g.Scaling, ScaledAt: g.LastScaledAt, WokenAt: g.WokenAt}
	b.Legacy = s.Level() < LevelOperations
	switch {
	case s.Level() < LevelApplications:
		b.MaxRules = 1
	case s.Level() < LevelStateful:
		b.MaxRules = 2
	case s.Level() < LevelProducts:
		b.MaxRules = 3
	case s.Level() < LevelDefaults:
		b.MaxRules = 4
	}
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
	if m, ok := s.Maintenances.Get(g.Name); ok {
		b.Suspensions = append(b.Suspensions, m.suspensions(b.Policies)...)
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
