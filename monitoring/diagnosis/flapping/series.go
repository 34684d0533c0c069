package flapping

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// maxStays is how many sizes a series keeps.
	maxStays = 16
	// settledAfter is how long the policies must accept a size for the flapping to have ended.
	settledAfter = time.Minute
)

// Series is the sizes that a group's policies have lately given it. It is immutable, and its zero value is empty.
type Series struct {
	// past are the sizes that have ended, oldest first. Each began and ended with a resize by a policy.
	past []stay
	// present has no beginning if the group got its size in another way.
	present stay
	// seenAt is the time of the last evaluation that was seen, and askedAt that of the last one which asked for another size.
	seenAt, askedAt time.Time
}

// stay is the time that a group has spent at one size.
type stay struct {
	size         int
	began, ended resize
	// all has the readings of its evaluations, and settled only of those in which all instances served.
	all, settled []sums
}

// resize is a change of size by a policy on a metric.
type resize struct {
	at     time.Time
	grows  bool
	policy string
}

// Observe returns the series with the newest evaluation of a group. The more evaluations it sees, the better it knows the load.
func (s Series) Observe(state *fsm.State, g *fsm.Group) Series {
	m, isEvaluated := state.Memories.Get(g.Name)
	if !isEvaluated || g.Deleting {
		return Series{}
	}

	e := &m.Last
	if g.Desired != s.present.size {
		s = s.resized(lastResize(state, g, s.present.size))
	}

	empty := Series{present: stay{size: g.Desired}}
	if s.present.began.at.IsZero() {
		return empty
	}

	if e.At.After(s.seenAt) {
		s.present.count(e)
		s.seenAt = e.At
		if e.Serving < e.From || asksForAnotherSize(state, g, e) {
			s.askedAt = e.At
		}
	}
	if s.hasSettled() {
		return empty
	}
	return s
}

// lastResize returns the evaluation that has taken a group from a size to its present one. It is nil unless that was a
// policy's reaction to its metric: users, schedules and limits have other reasons, and bursts and trials follow real load.
func lastResize(state *fsm.State, g *fsm.Group, from int) *fsm.Evaluation {
	for _, d := range state.DecisionsOf(g.Name) {
		if d.From == d.To {
			continue
		}

		p, exists := state.Policies.Get(g.Name + "/" + d.Winner)
		if !exists || d.Record == nil || d.From != from || d.To != g.Desired {
			return nil
		}

		e := &d.Record.Evaluation
		if _, hasValue := e.Reading(p.Metric); !hasValue || e.IsBurst() || e.Overload.TrialAt == e.At.Unix() {
			return nil
		}
		return e
	}
	return nil
}

// resized returns the series after an evaluation that has changed the size; an empty one for nil.
func (s Series) resized(e *fsm.Evaluation) Series {
	if e == nil {
		return Series{}
	}

	r := resize{at: e.At, grows: e.To > e.From, policy: e.Winner}
	next := Series{present: stay{size: e.To, began: r}, seenAt: e.At, askedAt: e.At}
	if s.present.began.at.IsZero() {
		return next
	}

	ended := s.present
	ended.count(e)
	ended.ended = r
	next.past = append(slices.Clone(s.past[max(0, len(s.past)-maxStays+1):]), ended)
	return next
}

// asksForAnotherSize reports whether a policy wants a size that the group may have, now or after its cooldown.
func asksForAnotherSize(state *fsm.State, g *fsm.Group, e *fsm.Evaluation) bool {
	wantsMore, wantsFewer := e.Need > e.From, e.Need < e.From
	for _, p := range state.Policies.Prefix(g.Name + "/") {
		isBreached := p.IsStep() && e.Finding(p.Name).Breaches > 0
		wantsMore = wantsMore || (isBreached && p.Direction == fsm.Up)
		wantsFewer = wantsFewer || (isBreached && p.Direction == fsm.Down)
	}
	return (wantsMore && e.From < g.MaxSize) || (wantsFewer && e.From > g.MinSize)
}

// hasSettled reports whether the policies accept the present size, or something has kept it for far longer than the others.
func (s Series) hasSettled() bool {
	if s.seenAt.Sub(s.askedAt) > settledAfter {
		return true
	}

	var longest time.Duration
	for _, st := range s.past {
		longest = max(longest, st.ended.at.Sub(st.began.at))
	}
	return reversalsIn(s.past) >= minReversals && s.seenAt.Sub(s.present.began.at) > 2*longest+settledAfter
}

// count adds an evaluation. It replaces the lists, which earlier series share.
func (st *stay) count(e *fsm.Evaluation) {
	st.all = withReadings(st.all, e)
	if e.Serving == e.From {
		st.settled = withReadings(st.settled, e)
	}
}

func withReadings(list []sums, e *fsm.Evaluation) []sums {
	list = slices.Clone(list)
	for _, r := range e.Readings {
		if r.Problem != "" || r.Partial {
			continue
		}

		k := slices.IndexFunc(list, func(s sums) bool { return s.metric == r.Metric })
		if k < 0 {
			k = len(list)
			list = append(list, sums{metric: r.Metric})
		}

		one := sums{n: 1, instances: float64(e.From), values: r.Value, totals: r.Total, squares: r.Total * r.Total}
		if r.Metric == "requests" && e.Interval > 0 {
			one.chance = r.Total / e.Interval.Std().Seconds()
		}
		list[k].add(one)
	}
	return list
}

func (st *stay) isReversal() bool { return st.began.grows != st.ended.grows }

func reversalsIn(stays []stay) (n int) {
	for k := range stays {
		if stays[k].isReversal() {
			n++
		}
	}
	return n
}
