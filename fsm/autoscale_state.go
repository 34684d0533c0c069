package fsm

import (
	"slices"
	"time"
)

const (
	// RecentSamples is how many totals of a metric a [Memory] keeps.
	RecentSamples = 24
	// NoSample stands for a missing total.
	NoSample = -1
	// maxMarks bounds each list of needs.
	maxMarks = 12
)

// Memory is the autoscaler state that is carried between a group's evaluations, across leader changes.
type Memory struct {
	Group string `json:"group,omitempty"`
	// Evaluations counts the evaluations and the size changes between them. Last is the most recent one.
	Evaluations uint64     `json:"evaluations,omitempty"`
	Last        Evaluation `json:"last,omitzero"`
	// Loads are the recent totals of the metrics that policies track.
	Loads []RecentLoad `json:"loads,omitempty"`
	// Highs are the required sizes that no later one has reached, oldest first, so the first in a window is its
	// maximum. Lows are the equivalent for the minimum.
	Highs []Mark `json:"highs,omitempty"`
	Lows  []Mark `json:"lows,omitempty"`
	// Changes are the size changes of the last minute, as deltas, if a rate limit is set.
	Changes []Mark `json:"changes,omitempty"`
	// GrewAt is the time of the last evaluation that scaled out.
	GrewAt time.Time `json:"grewAt,omitzero"`
	// ShrankAt is the time of the last evaluation that scaled in. It is recorded at feature level 11 and later.
	ShrankAt time.Time `json:"shrankAt,omitzero"`
	Revision uint64    `json:"revision,omitempty"`
}

// RecentLoad holds a metric's total for each recent interval, oldest first; -1 marks missing data.
type RecentLoad struct {
	// Metric is the name of the metric, and Totals are its values.
	Metric string    `json:"metric"`
	Totals []float64 `json:"totals"`
	// Means are the means across instances for the newest of the totals, if the metric is per instance.
	Means []float64 `json:"means,omitempty"`
}

// Mark is a number of instances at a time.
type Mark struct {
	// At is in seconds of Unix time.
	At int64 `json:"at"`
	// Size is a required size, or the difference between two sizes.
	Size int `json:"size"`
	// Assumed is true if Size is the group's actual size at a time when its required size was unknown.
	Assumed bool `json:"assumed,omitempty"`
}

var memoryTable = tableSpec[Memory]{
	Name: TableMemories, Noun: "memory",
	Key: func(m *Memory) string { return m.Group },
}

func (m *Memory) revision() *uint64 { return &m.Revision }

// Totals returns the recent totals of a metric.
func (m *Memory) Totals(metric string) []float64 {
	for _, l := range m.Loads {
		if l.Metric == metric {
			return l.Totals
		}
	}
	return nil
}

// AppendTotals appends the recent totals of a metric as they are after an observation.
func (m *Memory) AppendTotals(to []float64, metric string, o *Observation) []float64 {
	to = m.appendEarlier(to, m.Totals(metric), o)
	if r, ok := o.Reading(metric); ok && r.Total >= 0 {
		if r.Partial && len(to) > 0 { // the return of the missing part would look like a rise
			r.Total = max(r.Total, to[len(to)-1])
		}
		return append(to, r.Total)
	}
	return append(to, NoSample)
}

// appendMeans appends the recent means of a metric as they are after an observation.
func (m *Memory) appendMeans(to []float64, metric string, o *Observation) []float64 {
	for _, l := range m.Loads {
		if l.Metric == metric {
			to = m.appendEarlier(to, l.Means, o)
		}
	}
	if r, ok := o.Reading(metric); ok && r.Value >= 0 {
		return append(to, r.Value)
	}
	return append(to, NoSample)
}

// appendEarlier appends the part of a series that is still recent at an observation, and a gap for each missed evaluation.
func (m *Memory) appendEarlier(to, old []float64, o *Observation) []float64 {
	every := o.Interval.Std()
	if len(old) == 0 || every <= 0 {
		return to
	}

	missed := int(min(max((o.At.Sub(m.Last.At)+every/2)/every, 1), RecentSamples)) - 1
	to = append(to, old[max(0, len(old)+missed+1-RecentSamples):]...)
	for range missed {
		to = append(to, NoSample)
	}
	return to
}

// loadAfter returns the recent load of a metric as it is after an evaluation.
func (m *Memory) loadAfter(b *Basis, metric string, e *Evaluation) RecentLoad {
	load := RecentLoad{Metric: metric, Totals: m.AppendTotals(make([]float64, 0, RecentSamples), metric, &e.Observation)}
	for _, p := range b.Policies {
		growth := e.Finding(p.Name).Growth
		if p.Metric != metric || !p.TracksLoad() || growth == (Growth{}) { // as it always is before rules 2
			continue
		}

		if growth.Waiting && growth.Before.Total > 0 { // the policy has decided on the total of the previous size
			load.Totals[len(load.Totals)-1] = growth.Before.Total
		}
		load.Means = m.appendMeans(make([]float64, 0, RecentSamples), metric, &e.Observation)
		break
	}
	return load
}

// Needs returns the marks of a window for growing or for shrinking, as an evaluation finds them. The present
// size counts as needed if nothing is known of half the window, or if a user or a request has just raised it.
func (m *Memory) Needs(grow bool, window time.Duration, e *Evaluation) []Mark {
	marks := m.Highs
	if grow {
		marks = m.Lows
	}
	known := len(marks) > 0 && e.At.Sub(time.Unix(marks[len(marks)-1].At, 0)).Abs() <= max(window/2, 3*e.Interval.Std())
	if known && (grow || e.From <= m.Last.To) {
		return marks
	}
	return withMark(marks, Mark{At: e.At.Unix(), Size: e.From, Assumed: true}, grow, window)
}

// remember adds an evaluation. It makes new slices: the old ones belong to a published row.
func (m *Memory) remember(b *Basis, e *Evaluation) {
	m.Highs = m.needsAfter(false, e.ShrinkWindow.Std(), e)
	m.rememberChange(b, e)
	m.Evaluations++
	if e.IsBurst() {
		m.Last = m.Last.amended(e)
		return
	}

	var loads []RecentLoad
	for _, p := range b.Policies {
		if p.TracksLoad() && !slices.ContainsFunc(loads, func(l RecentLoad) bool { return l.Metric == p.Metric }) {
			loads = append(loads, m.loadAfter(b, p.Metric, e))
		}
	}
	m.Loads = m.withRequests(loads, e)
	m.Lows = m.needsAfter(true, valueOr(b.Scaling.Grow.Window, 0).Std(), e)
	m.Last = *e
}

// rememberChange notes a change of size for cooldowns and rate limits.
func (m *Memory) rememberChange(b *Basis, e *Evaluation) {
	now := e.At.Unix()
	m.Changes = slices.DeleteFunc(slices.Clone(m.Changes), func(c Mark) bool { return c.At <= now-60 || c.At > now })
	if e.To != e.From && (b.Scaling.Grow.HasRate() || b.Scaling.Shrink.HasRate()) {
		m.Changes = append(m.Changes, Mark{At: now, Size: e.To - e.From})
	}
	if e.To > e.From {
		m.GrewAt = e.At
	}
	if e.To < e.From && e.Rules != 0 && !e.UndoesTrial() {
		m.ShrankAt = e.At
	}
}

func (m *Memory) needsAfter(grow bool, window time.Duration, e *Evaluation) []Mark {
	if window == 0 {
		return nil
	}
	if !grow && e.UndoesTrial() { // the window must not hold what the trial has asked for
		return []Mark{{At: e.At.Unix(), Size: e.To}}
	}
	marks := m.Needs(grow, window, e)
	if e.Blind && e.Need <= e.From { // a single missing sample must not begin a window anew
		return marks
	}
	return withMark(marks, Mark{At: e.At.Unix(), Size: e.Need}, grow, window)
}

// withMark returns the marks within a window that restrain more than a new one, followed by it. If they are too
// many, two in the same tenth of the window become one. So a need holds at most a tenth longer than it should.
func withMark(marks []Mark, next Mark, grow bool, window time.Duration) []Mark {
	out, seconds := make([]Mark, 0, len(marks)+1), int64(window/time.Second)
	for _, m := range marks {
		if m.Size != next.Size && m.Size < next.Size == grow && m.At <= next.At && next.At-m.At <= seconds {
			out = append(out, m)
		}
	}
	for k, tenth := len(out)-1, seconds/10+1; k > 0 && len(out) >= maxMarks; k-- {
		if out[k-1].At/tenth == out[k].At/tenth {
			out[k-1].At = out[k].At
			out = slices.Delete(out, k, k+1)
		}
	}
	return append(out, next)
}

// memoryOfDecisions is the memory of a group that only [RecordDecision] has written, if anything has.
func (s *State) memoryOfDecisions(group string) Memory {
	m := Memory{Group: group}
	for _, d := range s.Decisions.Backward(group + "/") {
		m.Evaluations, m.Last = d.ID, Evaluation{At: d.At, From: d.From, Need: d.To, To: d.To, Clamps: d.Clamps, Winner: d.Winner}
		for _, metric := range sortedKeys(d.Metrics) {
			m.Last.Readings = append(m.Last.Readings, Reading{Metric: metric, Value: d.Metrics[metric]})
		}
		for _, q := range d.Proposals {
			m.Last.Findings = append(m.Last.Findings, Finding{Policy: q.Policy, Verdict: q.Verdict, Size: q.Size, Breaches: q.Breaches})
		}
		break
	}
	return m
}

// forgetFinding makes a policy that has changed begin anew: its breaches were those of another
// threshold. The newer revision also refuses a round that was made with the old policy.
func (tx *Tx) forgetFinding(p *Policy) {
	if tx.Level() < LevelAutoscaling {
		return
	}
	m, ok := tx.Memories.Get(p.Group)
	if !ok {
		m = new(tx.memoryOfDecisions(p.Group))
	}
	tx.edit(&tx.State.Memories, m, func(m *Memory) {
		m.Last.Findings = slices.Clone(m.Last.Findings)
		for k, f := range m.Last.Findings {
			if f.Policy != p.Name {
				continue
			}
			m.Last.Findings[k] = Finding{Policy: p.Name}
			if old, stays := tx.Policies.Get(p.Group + "/" + p.Name); stays && old.Schedule != nil && p.Schedule != nil {
				m.Last.Findings[k].Carry = f.Carry // the size to go back to
			}
		}
	})
}

// renewMemories gives every memory a new revision, so that no round from before a restore is applied after it.
func (tx *Tx) renewMemories() {
	for _, group := range tx.Memories.Keys("") {
		tx.forgetFinding(&Policy{Group: group})
	}
}
