package insync_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// rules has one row for each priority of Decide.
var rules = []fsmtest.Rule{
	{Name: "a provisional leader waits for its check", File: "decide.go", With: "case d.awaitCheck():", Without: ""},
	{Name: "a proposed join is awaited", File: "decide.go", With: "case d.awaitJoin():", Without: ""},
	{Name: "a full disk is left", File: "decide.go", With: "case d.leaveFullDisk():", Without: ""},
	{Name: "an unresponsive store is left", File: "decide.go", With: "case d.leaveUnresponsive():", Without: ""},
	{Name: "a shutdown hands over", File: "decide.go", With: "case d.handOverForShutdown():", Without: ""},
	{Name: "a split drops an absent follower", File: "decide.go", With: "case d.dropAbsentForSplit():", Without: ""},
	{Name: "a hold is awaited", File: "decide.go", With: "case d.awaitSplit():", Without: ""},
	{Name: "a slow follower is dropped", File: "decide.go", With: "case d.dropSlow():", Without: ""},
	{Name: "a target joins", File: "decide.go", With: "case d.joinTarget():", Without: ""},
	{Name: "an exhausted epoch is renewed", File: "decide.go", With: "case d.renewEpoch():", Without: ""},
	{Name: "a move waits for all targets", File: "decide.go", With: "case d.awaitTargets():", Without: ""},
	{Name: "the first target takes over", File: "decide.go", With: "case d.handOverToTarget():", Without: ""},
	{Name: "a surplus replica is dropped", File: "decide.go", With: "case d.dropSurplus():", Without: ""},
	{Name: "a settled shard rests", File: "decide.go", With: "d.Rests = !s.HasUnsent && s.isAsPlanned()", Without: ""},
}

func TestRules(t *testing.T) { fsmtest.CheckRules(t, rules, "^TestDecide$") }
