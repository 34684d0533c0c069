// Package shortfall finds out whether a group is held below the size that it needs, by which limits, and which commands
// lift them. It is pure.
//
// The autoscaler's record does not always show the need: a suspended policy proposes nothing, and neither does one in its
// cooldown. So [Of] decides on the last observation again, as if no policy had to wait. The table in limits.go then lists
// what stands between the two sizes. TestEveryLimitHasARemedy fails for a new limit that is not in that table.
package shortfall

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/text/phrase"
	"github.com/pacelinehq/paceline/scaling/policy"
)

const (
	// maxAge is how long an evaluation describes its group. One without readings is recorded only once a minute.
	maxAge, maxQuietAge = 30 * time.Second, 90 * time.Second
	// mostAdvised bounds the size in a remedy. A larger need comes from a wrong metric more often than from load.
	mostAdvised = 1000
)

// Shortfall says how far a group is below its need, and why.
type Shortfall struct {
	// Need is a clause such as "policy load needs 6"; "" if shards or sessions limit a group whose need is unknown.
	Need string
	// Limits says what holds the group, and Remedy what to do about it.
	Limits, Remedy string
	// IsPinned is true if more instances would get none of the load. IsOfSessions is true if sessions or a hash are
	// the cause, and false for shards.
	IsPinned, IsOfSessions bool
}

// String returns the need, the limits and the remedy as one sentence.
func (s Shortfall) String() string {
	if s.Need == "" {
		return s.Limits + "; " + s.Remedy
	}
	return s.Need + ", but " + s.Limits + "; " + s.Remedy
}

// need is a size that a group should have.
type need struct {
	// policy is nil for the need of an overload.
	policy *fsm.Policy
	// size is without any headroom. isMinimum is true if the need is only known to exceed the present size.
	size      int
	isMinimum bool
	// advised is the size that the limits should allow.
	advised int
}

// held is a group that is examined for one need.
type held struct {
	need
	state *fsm.State
	group *fsm.Group
	basis *fsm.Basis
	now   time.Time
	// last is the newest evaluation, and free is its repetition without suspensions and cooldowns.
	last, free *fsm.Evaluation
}

// Of returns a group's shortfall at its last evaluation, if it has one. Missing headroom is none.
func Of(s *fsm.State, g *fsm.Group, now time.Time) (Shortfall, bool) {
	h := examine(s, g, now)
	if h == nil {
		return Shortfall{}, false
	}

	needs := h.needs()
	if h.last.ShardLimit != "" {
		return h.ofPinnedLoad(needs), true
	}

	for _, h.need = range needs {
		if found := h.obstacles(); len(found) > 0 {
			return h.describe(found), true
		}
	}
	return Shortfall{}, false
}

// examine returns nil for a group that has no recent evaluation, or that is meant to have no instances.
func examine(s *fsm.State, g *fsm.Group, now time.Time) *held {
	m, isEvaluated := s.Memories.Get(g.Name)
	if !isEvaluated || g.Deleting || g.Closed() {
		return nil
	}

	age := now.Sub(m.Last.At)
	if age > maxQuietAge || (age > maxAge && len(m.Last.Readings) > 0) {
		return nil
	}

	b := s.BasisOf(g)
	return &held{state: s, group: g, basis: &b, now: now, last: &m.Last, free: decideFreely(b)}
}

// decideFreely returns the next evaluation of an unchanged load, if every policy could act at once.
func decideFreely(b fsm.Basis) *fsm.Evaluation {
	isReplaced := slices.ContainsFunc(b.Policies, func(p *fsm.Policy) bool { return p.On() && growsOnMetric(p) })

	// A suspended policy does not count how long it has lacked its metric.
	b.Memory.Last.Findings = slices.Clone(b.Memory.Last.Findings)
	for k, f := range b.Memory.Last.Findings {
		if s := b.Suspension(f.Policy, b.Memory.Last.At); s != nil {
			b.Memory.Last.Findings[k].Since = s.Since.Unix()
		}
	}

	b.Suspensions = nil
	b.Policies = slices.Clone(b.Policies)
	for k, p := range b.Policies {
		free := *p
		free.Cooldown, free.EvaluationPeriods = 0, 1
		if !p.On() && growsOnMetric(p) && !isReplaced {
			free.Mode, free.Enabled = fsm.ModeOn, nil
		}
		b.Policies[k] = &free
	}

	o := b.Memory.Last.Observation
	o.At, o.Burst = o.At.Add(o.Interval.Std()), fsm.Burst{}
	o.Readings = slices.Clone(o.Readings)
	for k := range o.Readings {
		o.Readings[k].Repeated = false
	}
	return new(policy.Decide(&b, &o))
}

func growsOnMetric(p *fsm.Policy) bool {
	return p.TracksLoad() || (p.IsStep() && p.Direction == fsm.Up)
}

// needs lists the needs that exceed the group's size, the largest first.
func (h *held) needs() (list []need) {
	size := h.group.Desired
	for _, p := range h.basis.Policies {
		if n := h.needOf(p); n.size > size {
			list = append(list, n)
		}
	}
	slices.SortStableFunc(list, func(a, b need) int { return b.size - a.size })

	o := &h.last.Overload
	isOverloaded := o.State != "" && o.LastAt == h.last.At.Unix()
	if isOverloaded && o.Failures == 0 && slices.ContainsFunc(h.basis.Policies, growsOnMetric) {
		list = append(list, moreThan(size, nil))
	}
	return list
}

// needOf returns the need of a policy. It is zero if the policy has none, or its growth has failed.
func (h *held) needOf(p *fsm.Policy) need {
	f := h.free.Finding(p.Name)
	r, hasValue := h.last.Reading(p.Metric)

	switch size := h.group.Desired; {
	case f.Verdict == fsm.VerdictActive:
		return need{policy: p, size: p.Schedule.Floor, advised: p.Schedule.Floor}
	case !f.Proposes() || f.Size <= size || h.last.Finding(p.Name).Growth.Failures > 0:
		return need{}
	case !hasValue: // its fallback, or the size before its schedule's period
		return need{policy: p, size: f.Size, advised: f.Size}
	case p.IsStep() && h.last.Starting > 0: // these may be enough
		return need{}
	case p.IsStep():
		return moreThan(size, p)
	}

	bare := int(math.Ceil(min(r.Total/(p.Target*max(h.last.Weight, 1)), math.MaxInt32)))
	usable := h.usable(f.Size)
	return need{policy: p, size: min(bare, usable), advised: min(usable, max(mostAdvised, 2*h.group.Desired))}
}

// moreThan is a need of unknown size. Its remedy doubles the group, so that it need not be repeated for each step.
func moreThan(size int, p *fsm.Policy) need {
	return need{policy: p, size: size + 1, isMinimum: true, advised: max(2*size, 1)}
}

// usable returns a size without the instances that shards or sessions would leave idle.
func (h *held) usable(size int) int {
	for _, c := range h.free.Clamps {
		isPinned := slices.Contains([]string{fsm.LimitShards, fsm.LimitHotShard, phrase.LimitFrozen, phrase.LimitSessions}, c.Limit)
		if isPinned && h.last.ShardLimit == "" {
			return min(size, c.To)
		}
	}
	return size
}

func (n need) text() string {
	switch {
	case n.policy == nil:
		return "its requests need more"
	case n.isMinimum:
		return fmt.Sprintf("policy %s needs more", n.policy.Name)
	}
	return fmt.Sprintf("policy %s needs %d", n.policy.Name, n.size)
}

// describe advises to lift the limits, unless the group's growth has been seen not to help.
func (h *held) describe(found []obstacle) Shortfall {
	out := join(found)
	out.Need = h.text()

	if h.last.Overload.Failures > 0 {
		out.Limits += ", and more instances did not raise its throughput"
		out.Remedy = SlowDependencyRemedy(h.group.Name)
		return out
	}

	if p := h.policy; p != nil {
		growth := h.last.Finding(p.Name).Growth
		if hasGrownInVain(p, &growth) {
			out.Limits += fmt.Sprintf(", and %s is no lower than with %s", p.Metric, format.Count(growth.First.Serving, "instance"))
			out.Remedy = UselessGrowthRemedy(p)
		}
	}
	return out
}

// ofPinnedLoad names only the limit of shards or sessions, because lifting any other would add idle instances.
func (h *held) ofPinnedLoad(needs []need) Shortfall {
	out := join(slices.Concat(h.shards(), h.hotShard(), h.frozenShards(), h.stickySessions()))
	out.IsPinned, out.IsOfSessions = true, h.last.ShardLimit == phrase.LimitSessions
	if len(needs) > 0 {
		out.Need = needs[0].text()
	}
	return out
}

func join(found []obstacle) Shortfall {
	var texts, remedies []string
	for _, o := range found {
		texts = append(texts, o.text)
		remedies = append(remedies, o.remedy)
	}
	return Shortfall{Limits: strings.Join(texts, ", and "), Remedy: strings.Join(remedies, "; ")}
}

// hasGrownInVain reports whether a mean has outlasted all of a group's growth, and nothing shows that the load has grown too.
// A policy goes on adding instances in two such cases: a pushed metric that may be at its ceiling, and memory that fills slowly.
func hasGrownInVain(p *fsm.Policy, g *fsm.Growth) bool {
	const levelShare, moreRequests = 0.95, 1.5

	first, latest := g.First, g.Latest
	isLevel := first.Serving > 0 && latest.Serving > first.Serving && latest.Mean >= levelShare*first.Mean
	hasSameRequests := first.Requests+latest.Requests > 0 && latest.Requests <= moreRequests*first.Requests+1
	hasDoubled := latest.Serving >= 2*first.Serving
	return isLevel && (g.AtCeiling || (p.Metric == "memory" && hasSameRequests && hasDoubled))
}

// UselessGrowthRemedy is the advice for a policy whose added instances did not lower its metric.
func UselessGrowthRemedy(p *fsm.Policy) string {
	if p.Metric == "responseTime" {
		return "look for a slow dependency, such as a database, or raise the policy's threshold; see: paceline group why " + p.Group
	}
	return "raise the policy's target or threshold above what an idle instance has, or scale on another metric; see: paceline group why " + p.Group
}

// SlowDependencyRemedy is the advice for a group whose added instances did not raise its throughput.
func SlowDependencyRemedy(group string) string {
	return "look for a slow dependency, such as a database; details: paceline group why " + group
}

// GrowthRemedy returns the commands that let an overloaded group grow, whether or not a policy sees the overload. It is ""
// if no limit holds the group.
func GrowthRemedy(s *fsm.State, g *fsm.Group, now time.Time) string {
	if found, isHeld := Of(s, g, now); isHeld {
		return found.Remedy
	}

	h := examine(s, g, now)
	if h == nil || len(h.basis.Policies) == 0 {
		return ""
	}
	h.need = moreThan(g.Desired, nil)
	return join(h.obstacles()).Remedy
}
