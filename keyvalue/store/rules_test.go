package store_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// rules are those of durable keys that need a cluster.
var rules = []fsmtest.Rule{
	{Name: "only the owner is served", File: "durableserve.go", With: "r.IsFenced()", Without: "false"},
	{Name: "an old epoch is refused", File: "../../durablekeys/entries/fence.go", With: "r.Epoch < shard.Epoch", Without: "false"},
	{Name: "another instance is refused", File: "../../durablekeys/entries/fence.go", With: "r.Instance != shard.Owner", Without: "false"},
	{Name: "a leader that is behind catches up", File: "durableserve.go", With: "!b.hasNewestState", Without: "false"},
	{Name: "a read rests on a write of its leader", File: "durableserve.go", With: "len(b.tx.writes) > 0", Without: "true"},
	{Name: "other writes are refused", File: "durable.go", With: "r.op != opDurable", Without: "false"},
	{Name: "a recovery renews the epochs", File: "../../fsm/store_replicas.go", With: "c.Changes[n].Alone && k.Staged == nil", Without: "false"},
	{Name: "a full disk admits upkeep", File: "diskspace.go", With: "b.isUpkeep", Without: "false"},
	{Name: "a new leader searches for alarms", File: "durablehook.go", With: "s.Leads()", Without: "false"},
	{Name: "an alarm that was passed is found again", File: "../../durablekeys/scheduler/scheduler.go", With: "running.foundAgain[job.Shard] = at", Without: ""},
	{Name: "a delivery follows its key", File: "../../durablekeys/turns/alarm.go", With: "now.epoch != sent.epoch", Without: "false"},
	{Name: "a delivery waits for its key's next owner", File: "../../durablekeys/turns/alarm.go", With: "sent.isHeld", Without: "false"},
	{Name: "a delivery ends with its leader", File: "durableserve.go", With: "epoch != s.Row().Epoch", Without: "false"},
	{Name: "an alarm waits for its owner's capacity", File: "../../durablekeys/scheduler/decide.go", With: "free <= 0", Without: "false"},
	{Name: "an alarm whose key has moved is found again", File: "../../durablekeys/turns/alarm.go", With: "Result{IsUnfinished: true}", Without: "Result{}"},
	{Name: "an error of the store loses no alarm", File: "../../durablekeys/scheduler/scheduler.go", With: "r.Err != nil", Without: "false"},
}

// erasureRules are those of ADR 132.
var erasureRules = []fsmtest.Rule{
	{Name: "a pass begins a new segment", File: "erase.go", With: "er.e.disk.EndSegment()", Without: ""},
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

// valueRules are those of ADR 137.
var valueRules = []fsmtest.Rule{
	{Name: "a request runs again with the values that it has lacked", File: "values.go", With: "for run(); !r.loads.IsComplete(); run() {", Without: "for run(); false; run() {"},
	{Name: "a lost value does not pass as empty", File: "../../sharding/logged/reads.go", With: "r.err = err", Without: "_ = err"},
	{Name: "a piece has no unread value", File: "../../sharding/replica/items.go", With: "if !reads.IsComplete() {", Without: "if false {"},
	{Name: "a page has no unread value", File: "../../sharding/logged/reader.go", With: "if result.err != nil {", Without: "if false {"},
	{Name: "a value matches its checksum", File: "../../sharding/logged/reader.go", With: "if !spot.Matches(*buffer) {", Without: "if false {"},
	{Name: "a frozen table holds its records", File: "frozentable.go", With: "Holds.Add(items.Oldest())", Without: "Holds.Add(0)"},
	{Name: "a trim keeps the records of live values", File: "clean.go", With: "keep = min(keep, n)", Without: "keep = min(keep, n+1)"},
	{Name: "the cleaner pauses for a hold", File: "clean.go", With: "if c.awaitsRelease(ctx) {", Without: "if false {"},
	{Name: "an interrupted rewrite resumes", File: "clean.go", With: "rest <= free", Without: "false"},
	{Name: "a hold gives way to a pressed disk", File: "clean.go", With: "others == 0 || c.e.space.isPressed()", Without: "others == 0"},
	{Name: "a rewrite skips no piece", File: "../../sharding/replica/clean.go", With: "if !isComplete {\n", Without: "if !isComplete {\n\t\tc.behind = walked[len(walked)-1].Key\n"},
	{Name: "a long rewrite keeps what is committed meanwhile", File: "../../sharding/replica/clean.go", With: "r.change(Change{kind: add, entries: part})", Without: ""},
	{Name: "a copy holds its records", File: "clean.go", With: "others = logged.Older(others, s.Items().OldestCopied())", Without: ""},
	{Name: "a bad record leaves the log", File: "erase.go", With: "er.pass == nil && er.isRepairDue()", Without: "false"},
	{Name: "a rebase writes each piece before the next", File: "losthistory.go", With: "g.e.writer.unwritten() >= recordBytes", Without: "false"},
}

func TestValueRules(t *testing.T) { fsmtest.CheckRules(t, valueRules, "LargeValue") }

// repairRules are those of ADR 145.
var repairRules = []fsmtest.Rule{
	{Name: "an interrupted installation is finished", File: "repair.go", With: "err := dir.Resume()", Without: "err := error(nil)"},
	{Name: "a loss needs an acceptance", File: "salvage.go", With: "case !s.status.isAccepted(&p.loss):", Without: "case !s.status.isAccepted(&p.loss) && false:"},
	{Name: "a shard that is not whole is reported", File: "salvageplan.go", With: "isWhole := shard.chain.Verdict == replica.Whole", Without: "isWhole := true"},
	{Name: "a salvage waits for stores that open", File: "salvage.go", With: "case len(p.opening) > 0:", Without: "case false:"},
	{Name: "a salvage waits for an older release", File: "salvage.go", With: "case len(p.withholding) > 0:", Without: "case false:"},
	{Name: "a log that can be read is not salvaged", File: "salvage.go", With: " || s.isReadableAgain(ctx)", Without: ""},
	{Name: "an acceptance covers no greater loss", File: "salvageloss.go", With: "!isAccepted || shard.exceeds(before)", Without: "!isAccepted && shard.exceeds(before)"},
	{Name: "an acceptance needs its sources", File: "salvageplan.go", With: "holes: found.holesFor(shard), ", Without: ""},
	{Name: "a log that spans a lost history is never whole", File: "salvagesource.go", With: " || r.spansLoss", Without: ""},
	{Name: "new epochs begin only once", File: "replay.go", With: "e.self.Lost = nil", Without: ""},
	{Name: "a loss begins new epochs", File: "salvagewrite.go", With: "range accepted.Shards", Without: "range accepted.Shards[:0]"},
	{Name: "a salvage leaves free space", File: "salvagewrite.go", With: "free < minFreeDisk", Without: "free < 0"},
	{Name: "a loss leaves no orphans", File: "salvagewrite.go", With: "note(c.Without(omitted))", Without: "note(c)"},
	{Name: "a recovery does not pass over a damaged store", File: "recover.go", With: "damagedHolder(st, row); exists", Without: "damagedHolder(st, row); exists && false"},
}

func TestRepairRules(t *testing.T) { fsmtest.CheckRules(t, repairRules, "^TestFlipped|^TestSalvage") }
