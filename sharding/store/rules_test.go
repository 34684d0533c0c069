package store_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/fsmtest"
)

// rules are those of durable keys that need a cluster.
var rules = []fsmtest.Rule{
	{Name: "only the owner is served", File: "durableserve.go", With: "b.durable.IsFenced()", Without: "false"},
	{Name: "an old epoch is refused", File: "../../internal/durablekeys/entries/fence.go", With: "r.Epoch < shard.Epoch", Without: "false"},
	{Name: "another instance is refused", File: "../../internal/durablekeys/entries/fence.go", With: "r.Instance != shard.Owner", Without: "false"},
	{Name: "a leader that is behind catches up", File: "durableserve.go", With: "!b.hasNewestState", Without: "false"},
	{Name: "a read rests on a write of its leader", File: "durableserve.go", With: "len(b.tx.writes) > 0", Without: "true"},
	{Name: "other writes are refused", File: "durable.go", With: "r.op != opDurable", Without: "false"},
	{Name: "a recovery renews the epochs", File: "../../fsm/store_replicas.go", With: "c.Changes[n].Alone && k.Staged == nil", Without: "false"},
	{Name: "full memory admits upkeep", File: "admit.go", With: "!b.isUpkeep", Without: "true"},
	{Name: "a full disk admits upkeep", File: "diskspace.go", With: "b.isUpkeep", Without: "false"},
	{Name: "a new leader searches for alarms", File: "durableserve.go", With: "s.Leads()", Without: "false"},
	{Name: "an alarm that was passed is found again", File: "../../internal/durablekeys/scheduler/scheduler.go", With: "running.foundAgain[job.Shard] = at", Without: ""},
	{Name: "a delivery follows its key", File: "../../internal/durablekeys/turns/alarm.go", With: "now.epoch != sent.epoch", Without: "false"},
	{Name: "a delivery waits for its key's next owner", File: "../../internal/durablekeys/turns/alarm.go", With: "sent.isHeld", Without: "false"},
	{Name: "a delivery ends with its leader", File: "durableserve.go", With: "epoch != s.Row().Epoch", Without: "false"},
	{Name: "an alarm waits for its owner's capacity", File: "../../internal/durablekeys/scheduler/decide.go", With: "free <= 0", Without: "false"},
	{Name: "an alarm whose key has moved is found again", File: "../../internal/durablekeys/turns/alarm.go", With: "Result{IsUnfinished: true}", Without: "Result{}"},
	{Name: "an error of the store loses no alarm", File: "../../internal/durablekeys/scheduler/scheduler.go", With: "r.Err != nil", Without: "false"},
}

// erasureRules are those of ADR 132.
var erasureRules = []fsmtest.Rule{
	{Name: "a pass begins a new segment", File: "erase.go", With: "log.EndSegment()", Without: "_ = log"},
	{Name: "a pass waits for the commit", File: "erase.go", With: "fresh[leader] < s.Row().Version", Without: "false"},
	{Name: "a pass waits for stale replicas", File: "erase.go", With: "isToSetAside || !slices.Contains(s.Row().InSync, er.e.number)", Without: "isToSetAside"},
	{Name: "a pass waits for a reshard", File: "erase.go", With: "case k.IsResharding():", Without: "case false:"},
	{Name: "a pass waits for a sweep", File: "erase.go", With: "case s.hasCleanup():", Without: "case false:"},
	{Name: "a pass checks the log's beginning", File: "erase.go", With: "first <= p.mark", Without: "first == 0"},
	{Name: "a fallback proves nothing", File: "erase.go", With: "if !p.isFallback", Without: "if true"},
	{Name: "a new copy withdraws a confirmation", File: "eraseforce.go", With: "copies == r.served.copies", Without: "true"},
	{Name: "clients leave space for a pass", File: "diskspace.go", With: "live - rewritten + minFreeDisk", Without: "0"},
	{Name: "the log's age is stored", File: "engine.go", With: "`json:\"unerased\"`", Without: "`json:\"-\"`"},
}

func TestRules(t *testing.T) {
	fsmtest.CheckRules(t, rules, "Durable|Alarm")
	fsmtest.CheckRules(t, erasureRules, "Eras")
}
