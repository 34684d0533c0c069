package multi_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// rules are those of DESIGN.md that a test has found missing.
var rules = []fsmtest.Rule{
	{Name: "a deletion is forgotten when all have everything older, from everybody", File: "copy.go", With: "			horizon = min(horizon, have.of(o))\n", Without: "			horizon = min(horizon, max(have.of(o), c.have.of(c.me)))\n"},
	{Name: "a write that was here before is not taken again", File: "content.go", With: "ch.kind == again || e.Number > c.have.of(e.Origin)", Without: "true"},
	{Name: "a copy tells what is on its disk", File: "exchange.go", With: "return m.place <= c.synced", Without: "return true"},
	{Name: "a restart goes on from the highest number on the disk", File: "content.go", With: "		c.clock = max(c.clock, k.clock)\n", Without: "		_ = k\n"},
	{Name: "who is not in sync begins with nothing", File: "copy.go", With: "if len(row.InSync) > 0 && !c.Serves() {", Without: "if false {"},
	{Name: "a late answer is none", File: "exchange.go", With: "m.number == c.asked[m.from] && ", Without: ""},
	{Name: "who joins has all that the leader had", File: "exchange.go", With: "heard && t.have.cover(c.goals[m.Store])", Without: "heard"},
	{Name: "pieces are from one moment", File: "exchange.go", With: "frozen{keys: c.keys.Copy(),", Without: "frozen{keys: c.keys,"},
	{Name: "a shard written anew replaces what the log had before", File: "content.go", With: "		c.forgetOmitted()\n", Without: ""},
	{Name: "pieces count together", File: "content.go", With: "	case add:\n		c.next = append(c.next, ch.entries...)\n		c.nextBytes += sizeOf(ch.entries)\n		return\n", Without: "	case add:\n		ch.kind = put\n"},
	{Name: "an unchecked copy writes as a new origin", File: "copy.go", With: "(Origin{}) || c.check.unchecked {", Without: "(Origin{}) {"},
	{Name: "an unchecked copy takes no origin for a sweep", File: "copy.go", With: " && !c.check.unchecked {", Without: " {"},
	{Name: "no member has more of the origin", File: "check.go", With: " && !hasMore\n", Without: "\n"},
	{Name: "a member confirms the origin by a state that has the restart", File: "check.go", With: "heard && t.seen >= c.self.Since", Without: "heard && t.seen > 0"},
	{Name: "nothing is taken from an earlier process", File: "exchange.go", With: "m.refused || c.isFromEarlierProcess(m)", Without: "m.refused"},
	{Name: "a copy that lacks forgotten deletions gets a full walk", File: "exchange.go", With: "c.hasForgottenMore(m.have)", Without: "false"},
	{Name: "the horizon outlasts a shortened log", File: "copy.go", With: "if len(c.forgot) > 0 {", Without: "if false {"},
	{Name: "a copy inherits the horizon", File: "exchange.go", With: "		c.change(forgotten(m.upTo, m.forgot))\n", Without: ""},
	{Name: "only entries up to the horizon are obsolete", File: "check.go", With: "return e.Number > m.forgot", Without: "return false"},
	{Name: "a repair writes the whole shard anew", File: "check.go", With: "	c.clean = nil\n", Without: ""},
	{Name: "copies are compared at equal marks", File: "digest.go", With: " && m.have.same(c.have)", Without: ""},
	{Name: "values that expire soon are not compared", File: "digest.go", With: "			c.sum -= scramble(e)\n", Without: ""},
	{Name: "a salvage drops what a source has deleted", File: "salvage.go", With: "return hasHad && mayHaveForgotten && ", Without: "return false && hasHad && mayHaveForgotten && "},
	{Name: "only exact marks prove a deletion", File: "salvage.go", With: "e.Number <= c.exact.of(e.Origin)", Without: "true"},
	{Name: "a source has deleted only up to its horizon", File: "salvage.go", With: "e.Number <= c.forgot.highest()", Without: "true"},
	{Name: "a hole ends the exact state", File: "salvage.go", With: "\t\tm.isExact = false\n", Without: ""},
	{Name: "a hole ends a rewrite", File: "salvage.go", With: "\t\tm.isExact = false\n\t\tm.rewrite = nil\n", Without: "\t\tm.isExact = false\n"},
	{Name: "a shard that begins behind a hole is not exact", File: "salvage.go", With: "!r.mayLackStart || ch.kind == drop", Without: "true"},
	{Name: "a whole rewrite is exact", File: "salvage.go", With: "\tif ch.kind == again {", Without: "\tif false {"},
	{Name: "a repeated write behind a hole is ignored", File: "salvage.go", With: "e.Number > m.exact.of(e.Origin)", Without: "true"},
	{Name: "salvaged marks cover each entry", File: "salvage.go", With: "\t\t\tm.have = m.have.with(marks{{e.Origin, e.Number}})\n", Without: ""},
	{Name: "a source's marks are those of its first page", File: "salvage.go", With: "\tc.entries, c.more = next.entries, next.more\n", Without: "\tc.Page = next\n"},
	{Name: "a salvage keeps the horizon", File: "salvage.go", With: "len(forgot) > 0", Without: "false"},
}

// TestRules proves that the walks find each rule's absence.
func TestRules(t *testing.T) {
	fsmtest.CheckRules(t, rules, "TestWalks|TestLateWrite|TestRestart|TestShortenedLog|TestWriteBetweenPieces|TestReverted|TestExpir|TestSalvage")
}
