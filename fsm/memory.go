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
	// maxBlind is how long the need may be unknown before the present size counts as needed.
	maxBlind = time.Minute
)

// Memory is what a group's evaluations hand to the next one, whichever leader makes it.
type Memory struct {
	Group string `json:"group,omitempty"`
	// Evaluations counts them. Last is the newest.
	Evaluations uint64     `json:"evaluations,omitempty"`
	Last        Evaluation `json:"last,omitzero"`
	// Loads are the recent totals of the metrics that policies track.
	Loads []RecentLoad `json:"loads,omitempty"`
	// Highs are the needs that no later one has reached, oldest first: so the first within a
	// window is its largest. Lows are the same for the smallest.
	Highs []Mark `json:"highs,omitempty"`
	Lows  []Mark `json:"lows,omitempty"`
	// Changes are those of the last minute, as differences, if a rate is limited.
	Changes []Mark `json:"changes,omitempty"`
	// SeenAt is the last evaluation that was not blind, GrewAt the last that raised the size.
	SeenAt   time.Time `json:"seenAt,omitzero"`
	GrewAt   time.Time `json:"grewAt,omitzero"`
	Revision uint64    `json:"revision,omitempty"`
}

// RecentLoad has a total for each of the last intervals, oldest first; -1 where there was none.
type RecentLoad struct {
	// Metric is what the Totals are of.
	Metric string    `json:"metric"`
	Totals []float64 `json:"totals"`
}

// Mark is a number of instances at a time.
type Mark struct {
	// At is in seconds of Unix time.
	At int64 `json:"at"`
	// Size is a need, or a difference between two sizes.
	Size int `json:"size"`
	// Assumed is set for a size that the group had while its need was not known.
	Assumed bool `json:"assumed,omitempty"`
}

var memoryTable = tableSpec[Memory]{
	name: TableMemories, noun: "memory",
	key: func(m *Memory) string { return m.Group },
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
	if old, every := m.Totals(metric), o.Interval.Std(); len(old) > 0 && every > 0 {
		missed := int(min(max((o.At.Sub(m.Last.At)+every/2)/every, 1), RecentSamples)) - 1
		to = append(to, old[max(0, len(old)+missed+1-RecentSamples):]...)
		for range missed {
			to = append(to, NoSample)
		}
	}
	if r, ok := o.Reading(metric); ok && r.Total >= 0 {
		if r.Partial && len(to) > 0 { // the return of the missing part would look like a rise
			r.Total = max(r.Total, to[len(to)-1])
		}
		return append(to, r.Total)
	}
	return append(to, NoSample)
}

// IsStale reports whether the recent needs are unknown.
func (m *Memory) IsStale(now time.Time) bool { return now.Sub(m.SeenAt).Abs() > maxBlind }

// Assumes reports whether a size counts as needed now, because the recent needs are
// unknown, or because a user or a request has just raised the group to it.
func (m *Memory) Assumes(size int, now time.Time) bool { return size > m.Last.To || m.IsStale(now) }

// remember adds an evaluation. It makes new slices: the old ones belong to a published row.
func (m *Memory) remember(b *Basis, e *Evaluation) {
	var loads []RecentLoad
	for _, p := range b.Policies {
		if p.TracksLoad() && !slices.ContainsFunc(loads, func(l RecentLoad) bool { return l.Metric == p.Metric }) {
			loads = append(loads, RecentLoad{p.Metric, m.AppendTotals(make([]float64, 0, RecentSamples), p.Metric, &e.Observation)})
		}
	}
	m.Loads = loads
	m.rememberNeed(&b.Scaling, e)
	now := e.At.Unix()
	m.Changes = slices.DeleteFunc(slices.Clone(m.Changes), func(c Mark) bool { return c.At <= now-60 || c.At > now })
	if e.To != e.From && (b.Scaling.Grow.HasRate() || b.Scaling.Shrink.HasRate()) {
		m.Changes = append(m.Changes, Mark{At: now, Size: e.To - e.From})
	}
	if e.To > e.From {
		m.GrewAt = e.At
	}
	if !e.Blind {
		m.SeenAt = e.At
	}
	m.Evaluations, m.Last = m.Evaluations+1, *e
}

func (m *Memory) rememberNeed(s *Scaling, e *Evaluation) {
	need, size := Mark{At: e.At.Unix(), Size: e.Need}, Mark{At: e.At.Unix(), Size: e.From, Assumed: true}
	if m.Assumes(e.From, e.At) {
		m.Highs = withMark(m.Highs, size, 1)
	}
	// A single missing sample must not begin a window anew.
	known := !e.Blind || e.Need > e.From
	if known {
		m.Highs = withMark(m.Highs, need, 1)
	}
	switch {
	case valueOr(s.Grow.Window, 0) == 0:
		m.Lows = nil
	case len(m.Lows) == 0 || !known && m.IsStale(e.At):
		m.Lows = []Mark{size}
	case known:
		m.Lows = withMark(m.Lows, need, -1)
	}
}

// withMark returns the marks that are larger than a new one (sign 1) or smaller (-1), followed
// by it. If they are too many, the two that are closest in time become one that restrains as both did.
func withMark(marks []Mark, next Mark, sign int) []Mark {
	out := make([]Mark, 0, len(marks)+1)
	for _, m := range marks {
		if sign*m.Size > sign*next.Size && m.At <= next.At && next.At-m.At < int64(MaxWindow/time.Second) {
			out = append(out, m)
		}
	}
	if len(out) >= maxMarks {
		closest := 1
		for k := 2; k < len(out); k++ {
			if out[k].At-out[k-1].At < out[closest].At-out[closest-1].At {
				closest = k
			}
		}
		out[closest-1].At = out[closest].At
		out = slices.Delete(out, closest, closest+1)
	}
	return append(out, next)
}

// memoryOfDecisions is the memory of a group that only [RecordDecision] has written, if anything has.
func (s *State) memoryOfDecisions(group string) Memory {
	m := Memory{Group: group}
	for _, d := range s.Decisions.Backward(group + "/") {
		m.Evaluations, m.Last = d.ID, Evaluation{Observation: Observation{At: d.At}, From: d.From, Need: d.To, To: d.To, Clamps: d.Clamps, Winner: d.Winner}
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
	edit(tx, &tx.State.Memories, m, func(m *Memory) {
		m.Last.Findings = slices.Clone(m.Last.Findings)
		for k, f := range m.Last.Findings {
			if f.Policy == p.Name {
				m.Last.Findings[k] = Finding{Policy: p.Name}
			}
		}
	})
}
