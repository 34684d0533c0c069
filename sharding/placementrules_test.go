package sharding_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// placementRules are the rules of placement by load and of the ties between keyspaces.
var placementRules = []fsmtest.Rule{
	{Name: "an owner above 1.25 times the mean is relieved", File: "byload.go", With: "busyFactor     = 1.25", Without: "busyFactor = 1.35"},
	{Name: "an owner below that is not", File: "byload.go", With: "load <= busyFactor*total", Without: "load <= relievedFactor*total"},
	{Name: "an owner is relieved well below the limit", File: "byload.go", With: "from.load > relievedFactor*mean", Without: "from.load > busyFactor*mean"},
	{Name: "chance is no reason to move", File: "byload.go", With: "leastGain = p.noise(from, to)", Without: "leastGain = 0"},
	{Name: "a move must help", File: "byload.go", With: "movable = movable[:p.lighterThan(movable, heaviest)]", Without: "_ = heaviest"},
	{Name: "the busiest shard stays", File: "byload.go", With: "movable = movable[:last]", Without: ""},
	{Name: "pinned shards stay", File: "byload.go", With: "case h != nil && pinned[n]:", Without: "case false:"},
	{Name: "nobody is relieved by unreliable rates", File: "loadwatch.go", With: "if m.isReliable() {", Without: "if true {"},
	{Name: "an owner must be busy in each minute", File: "lastingload.go", With: "l.checks = append(l.checks, m.rates)", Without: ""},
	{Name: "and because of the same shards", File: "lastingload.go", With: "l.checks = append(l.checks, lowest)", Without: ""},
	{Name: "nobody is relieved just after a move", File: "loadwatch.go", With: "age.Abs() < settleFor", Without: "age.Abs() < 0"},
	{Name: "nobody is relieved during a rollout", File: "loadwatch.go", With: "len(p.s.OutgoingInstances(p.k.Owners)) > 0", Without: "false"},
	{Name: "a replacement waits for its predecessor's shards", File: "byload.go", With: "surplus == 0 && ", Without: ""},
	{Name: "a replacement inherits its predecessor's shards", File: "byload.go", With: "p.bequeath(orphans, shards)", Without: "orphans"},
	{Name: "an owner that stays gets no more than it can serve", File: "byload.go", With: "!h.isOutgoing && !isFull", Without: "!h.isOutgoing && (isFull || true)"},
	{Name: "a trial takes the lightest shard", File: "cold.go", With: "p.lightestFirst(p.standings.Of(donor.id).Shards)", Without: "p.standings.Of(donor.id).Shards"},
	{Name: "a new owner gets shards with requests", File: "byload.go", With: "p.fillByLoad(newcomers)", Without: ""},
	{Name: "a new owner gets idle shards", File: "byload.go", With: "p.fillByCount(newcomers)", Without: ""},
	{Name: "an owner is still new after its trial", File: "byload.go", With: "h.count == 1 && ", Without: "h.count == 0 && "},
	{Name: "but not when its hot shard pauses", File: "byload.go", With: "h.hasPassedTrial && ", Without: ""},
	{Name: "a busy owner gets no idle shards", File: "byload.go", With: "trueFirst(a.load <= limit, b.load <= limit)", Without: "cmp.Compare(limit, limit)"},
	{Name: "a silent proxy makes the rates unreliable", File: "loadwatch.go", With: "len(m.Silent) == 0 && ", Without: ""},
	{Name: "so does a new one", File: "loadwatch.go", With: " && m.Span >= leastSpan", Without: ""},
	{Name: "a short quiet changes nothing", File: "loadwatch.go", With: ", busyAt: before[name].busyAt}", Without: "}\n_ = before"},
	{Name: "a new leader waits for counts", File: "loadwatch.go", With: "return &demand{}", Without: "return nil"},
	{Name: "each plan sees those before it", File: "coordinator.go", With: ", newest: c.cluster.State()", Without: ""},
	{Name: "other keyspaces break the ties of owners", File: "even.go", With: "a.elsewhere.compare(b.elsewhere), ", Without: ""},
	{Name: "and those of nodes", File: "replicas.go", With: "p.emptierFirst(h, best, len(on) == 0) < 0", Without: "h.copies < best.copies"},
}

// TestRules proves that the tests find each rule's absence.
func TestRules(t *testing.T) {
	fsmtest.CheckRules(t, placementRules, "ByLoad|Chance|Limit|Hot|Busy|Relieve|LikeBalanced|SmallKeyspaces|Predecessor|Swamp|ShortLoads")
}
