package multi_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/fsmtest"
)

// rules are those of DESIGN.md that a test has found missing.
var rules = []fsmtest.Rule{
	{Name: "a deletion is forgotten when all have everything older, from everybody", File: "copy.go", With: "			horizon = min(horizon, have.of(o))\n", Without: "			horizon = min(horizon, max(have.of(o), c.have.of(c.me)))\n"},
	{Name: "a write that was here before is not taken again", File: "content.go", With: "ch.kind == again || e.Number > c.have.of(e.Origin)", Without: "true"},
	{Name: "a copy tells what is on its disk", File: "exchange.go", With: "return m.place <= c.synced", Without: "return true"},
	{Name: "a restart goes on from the highest number on the disk", File: "content.go", With: "		c.clock = max(c.clock, k.clock)\n", Without: "		_ = k\n"},
	{Name: "who is not in sync begins with nothing", File: "copy.go", With: "if len(row.InSync) > 0 && !c.Serves() {", Without: "if false {"},
	{Name: "a late answer is none", File: "exchange.go", With: "if m.number != c.asked[m.from] ||", Without: "if"},
	{Name: "who joins has all that the leader had", File: "exchange.go", With: "heard && t.have.cover(c.goals[m.Store])", Without: "heard"},
	{Name: "pieces are from one moment", File: "exchange.go", With: "frozen{c.keys.Copy(), c.have}", Without: "frozen{c.keys, c.have}"},
	{Name: "a shard written anew replaces what the log had before", File: "content.go", With: "		c.forgetOmitted()\n", Without: ""},
	{Name: "pieces count together", File: "content.go", With: "	case add:\n		c.next = append(c.next, ch.entries...)\n		c.nextBytes += sizeOf(ch.entries)\n		return\n", Without: "	case add:\n		ch.kind = put\n"},
}

// TestRules proves that the walks find each rule's absence.
func TestRules(t *testing.T) {
	fsmtest.CheckRules(t, rules, "TestWalks|TestLateWrite|TestRestart|TestShortenedLog|TestWriteBetweenPieces")
}
