package fsm

import (
	"slices"
	"time"
)

// RecordRound records an evaluation of each of many groups, and carries out their changes of size.
// It skips a group that has changed since the leader looked at it, so that no decision is
// carried out twice, or under rules that it did not see.
type RecordRound struct {
	Term uint64 `json:"term"`
	// Revision is that of the state which the leader looked at.
	Revision uint64 `json:"revision"`
	// At and Interval are those of every observation.
	At       time.Time `json:"at"`
	Interval Duration  `json:"interval"`
	// Rules is that of every evaluation.
	Rules int `json:"rules,omitempty"`
	// HasPace says that each evaluation has a second record. At the end of the first one, its fields would cost every busy
	// group a long run of zeros.
	HasPace bool `json:"hasPace,omitempty"`
	// Words and Numbers are the evaluations as [RecordRound.Add] packs them.
	Words   []string  `json:"words"`
	Numbers []float64 `json:"numbers"`

	index map[string]int // of Words, while they are added
}

// Name implements [Command].
func (RecordRound) Name() string { return "RecordRound" }

// Add packs the evaluation of a group. cause explains a change of size.
func (c *RecordRound) Add(group string, e *Evaluation, cause string) {
	if c.index == nil {
		c.Words, c.index = []string{""}, map[string]int{"": 0}
	}
	c.At, c.Interval, c.Rules = e.At, e.Interval, e.Rules
	c.HasPace = e.Rules >= rulesWithPace
	p := packer{round: c}
	p.evaluation(&group, e, &cause)
}

// Apply implements [Command]; its value is the names of the groups that were skipped.
func (c RecordRound) Apply(tx *Tx) (any, error) {
	if err := tx.fence("round", "", c.Term); err != nil {
		return nil, err
	}
	var skipped []string
	for p := (packer{round: &c, unpacks: true}); len(c.Numbers) > 0; {
		var group, cause string
		e := Evaluation{At: c.At, Interval: c.Interval, Rules: c.Rules}
		if p.evaluation(&group, &e, &cause); p.broken {
			return nil, Errorf(Invalid, "command", c.Name(), "does not decode")
		}
		if !tx.recordEvaluation(group, &e, cause, c.Revision) {
			skipped = append(skipped, group)
		}
	}
	return skipped, nil
}

// recordEvaluation reports false, and writes nothing, if the group has changed after a revision.
func (tx *Tx) recordEvaluation(group string, e *Evaluation, cause string, seen uint64) bool {
	g, ok := tx.Groups.Get(group)
	if !ok || g.Revision > seen {
		return false
	}
	b := tx.BasisOf(g)
	if b.changedSince(seen) {
		return false
	}
	if _, err := tx.setDesired(g, &e.From, e.To, cause, e.Winner); err != nil {
		return false
	}
	for _, p := range b.Policies {
		if e.triggers(p.Name) {
			tx.edit(&tx.State.Policies, p, func(p *Policy) { p.LastTriggeredAt = tx.Meta.Time })
		}
	}
	if !e.Repeats(&b.Memory.Last) {
		tx.addDecision(group, b, e, cause)
	}
	m := b.Memory
	m.remember(&b, e)
	tx.put(&tx.State.Memories, &m)
	return true
}

// addDecision stores an evaluation with its basis.
func (tx *Tx) addDecision(group string, b Basis, e *Evaluation, cause string) {
	// Only what deciding reads is kept.
	last := &b.Memory.Last
	waiting := slices.DeleteFunc(slices.Clone(last.Readings), func(r Reading) bool { return r.Metric != "waiting" })
	last.Observation, last.Clamps = Observation{At: last.At, Serving: last.Serving, Readings: waiting}, nil
	b.Suspensions = slices.DeleteFunc(slices.Clone(b.Suspensions), func(s *Suspension) bool { return !s.InForce(e.At) })
	tx.putDecision(&Decision{
		ID: b.Memory.Evaluations + 1, Group: group, At: e.At, From: e.From, To: e.To, Winner: e.Winner, Reason: cause, Record: &Record{b, *e},
	})
	tx.delPrefix(&tx.State.Windows, group+"/")
}

// addOutsideChange lists a change of size by a user or a request among the decisions, if the group has had policies.
func (tx *Tx) addOutsideChange(g *Group, to int, cause string) {
	m, ok := tx.Memories.Get(g.Name)
	if !ok || to == g.Desired {
		return
	}
	m = tx.edit(&tx.State.Memories, m, func(m *Memory) { m.Evaluations++ })
	tx.putDecision(&Decision{ID: m.Evaluations, Group: g.Name, At: tx.Meta.Time, From: g.Desired, To: to, Reason: cause})
}

// putDecision stores a decision and drops the oldest.
func (tx *Tx) putDecision(d *Decision) {
	tx.put(&tx.State.Decisions, d)
	keys := tx.Decisions.Keys(d.Group + "/")
	for _, key := range keys[:max(0, len(keys)-DecisionsKept)] {
		tx.del(&tx.State.Decisions, key)
	}
}

// packer writes evaluations as numbers, or reads them, in a fifth of the bytes of their JSON. A record is
// its length and its fields without the zeros at the end. A word is its place in the round's Words.
type packer struct {
	round   *RecordRound
	unpacks bool
	broken  bool
}

// legacyFields is the length of an evaluation's record below [LevelOperations].
const legacyFields = 16

// rulesWithPace is the first version of the rules that needs [RecordRound.HasPace].
const rulesWithPace = 5

// evaluation defines the format for both directions. A new field goes to the end of its record.
func (p *packer) evaluation(group *string, e *Evaluation, cause *string) {
	readings, findings, clamps, forecasts := len(e.Readings), len(e.Findings), len(e.Clamps), len(e.Forecasts)
	hasOverload := e.Overload != Overload{} || e.Capacity != LearnedCapacity{}
	fields := []any{
		group, &readings, &findings, &e.From, &e.Need, &e.To, &e.Serving, &e.Startup, &e.ShrinkWindow, &e.Winner,
		&clamps, &forecasts, &e.Weight, cause, &e.Blind, &e.CatchingUp,
		&e.Completed, &e.TimedOut, &e.RollingOut, &hasOverload,
		&e.RegretWindow, &e.SlowScaleIn, &e.Burst.Requests, &e.Burst.Waiting,
		&e.Connected,
		&e.Starting, &e.Shards.Keyspace, &e.Shards.Count, &e.Shards.Busiest, &e.Shards.Share, &e.ShardLimit,
		&e.Idle, &e.DeliveryTimeouts, &e.Shards.FrozenOwners, &e.EndedPeriod.Policy, &e.EndedPeriod.Size, &e.Sticky,
		&e.Limited,
	}
	if e.Rules == 0 {
		fields = fields[:legacyFields]
	}

	p.record(fields...)
	if p.round.HasPace {
		p.record(&e.Usual.Requests, &e.Usual.Seconds, &e.Hash, &e.NoneCompleted, &e.Usual.SlowedAt)
	}
	if hasOverload && e.Rules != 0 {
		p.overload(e)
	}
	p.packEach(&e.Readings, readings, func(r *Reading) {
		if !finite(r.Value) || !finite(r.Total) {
			r = &Reading{Metric: r.Metric, Problem: "it is not a finite number"}
		}
		p.record(&r.Metric, &r.Value, &r.Total, &r.Partial, &r.Problem, &r.Warning, &r.Repeated, &r.Shared, &r.Saturated, &r.Every,
			&r.Newest, &r.Others)
	})
	p.packEach(&e.Findings, findings, func(f *Finding) {
		hasGrowth := f.Growth != Growth{}
		p.record(&f.Policy, (*string)(&f.Verdict), &f.Size, &f.Load, &f.Carry[0], &f.Carry[1], &f.Breaches, &f.Since, &hasGrowth)
		if hasGrowth {
			p.growth(&f.Growth)
		}
	})
	p.packEach(&e.Clamps, clamps, func(c *Clamp) { p.record(&c.Limit, &c.From, &c.To) })
	p.packEach(&e.Forecasts, forecasts, func(f *Forecast) { p.record(&f.Policy, &f.Load) })
}

func (p *packer) packEach[T any](list *[]T, n int, pack func(*T)) {
	if p.unpacks && n != 0 {
		*list = make([]T, p.below(float64(n), len(p.round.Numbers)+1))
	}
	for k := range *list {
		pack(&(*list)[k])
	}
}

// below returns v if it lies in [0, limit). Otherwise the round is broken.
func (p *packer) below(v float64, limit int) int {
	if v < 0 || v >= float64(limit) {
		p.broken = true
		return 0
	}
	return int(v)
}

// record packs or unpacks the values that fields point to.
func (p *packer) record(fields ...any) {
	c := p.round
	if p.unpacks {
		if p.broken = p.broken || len(c.Numbers) == 0 || len(c.Words) == 0; p.broken {
			return
		}
		n := p.below(c.Numbers[0], min(len(c.Numbers), len(fields)+1))
		for k, field := range fields[:n] {
			p.set(field, c.Numbers[1+k])
		}
		c.Numbers = c.Numbers[1+n:]
		return
	}
	start, n := len(c.Numbers), 0
	c.Numbers = append(c.Numbers, 0)
	for k, field := range fields {
		v := p.number(field)
		if c.Numbers = append(c.Numbers, v); v != 0 {
			n = k + 1
		}
	}
	c.Numbers[start], c.Numbers = float64(n), c.Numbers[:start+1+n]
}

func (p *packer) number(field any) float64 {
	switch v := field.(type) {
	case *float64:
		if finite(*v) { // JSON has no others, and one group must not spoil the round of all
			return *v
		}
	case *int:
		return float64(*v)
	case *int64:
		return float64(*v)
	case *Duration:
		return float64(v.Std().Milliseconds())
	case *bool:
		if *v {
			return 1
		}
	case *string:
		c := p.round
		k, known := c.index[*v]
		if !known {
			k = len(c.Words)
			c.Words, c.index[*v] = append(c.Words, *v), k
		}
		return float64(k)
	}
	return 0
}

func (p *packer) set(field any, number float64) {
	switch v := field.(type) {
	case *float64:
		*v = number
	case *int:
		*v = int(number)
	case *int64:
		*v = int64(number)
	case *Duration:
		*v = Duration(number) * Duration(time.Millisecond)
	case *bool:
		*v = number != 0
	case *string:
		*v = p.round.Words[p.below(number, len(p.round.Words))]
	}
}
