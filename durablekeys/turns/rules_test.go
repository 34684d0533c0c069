package turns_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// retentionRules are those of ADR 144.
var retentionRules = []fsmtest.Rule{
	{Name: "a gap between beats is an outage", File: "../entries/receiptclock.go", With: "now-c.seen > maxBeatGap.Milliseconds()", Without: "false"},
	{Name: "a new clock begins at the oldest receipt", File: "../../keyvalue/store/durablereceipts.go", With: "NewReceiptClock(oldest.At,", Without: "NewReceiptClock(now.Add(retention.Keep).UnixMilli(),"},
	{Name: "a beat needs owners", File: "../../keyvalue/store/durablereceipts.go", With: "!retention.IsServed(s.number, s.keyspace.Shards)", Without: "false"},
	{Name: "a beat needs only its shard's owners", File: "../../keyvalue/store/durablereceipts.go", With: "IsServed(s.number, s.keyspace.Shards)", Without: "IsServed(0, 1)"},
	{Name: "a beat waits for the last one's commit", File: "../../keyvalue/store/durablereceipts.go", With: "!s.hasCommitted(names[0])", Without: "false"},
	{Name: "a beat needs a quorum", File: "../../keyvalue/store/durablereceipts.go", With: "k.e.follows(ctx) != nil", Without: "ctx == nil"},
	{Name: "a service with a TTL keeps no overdue receipts", File: "retention.go", With: "IdempotencyTTL == 0", Without: "IdempotencyTTL >= 0"},
	{Name: "a quota does not count overdue receipts", File: "../../keyvalue/store/account.go", With: "size.Bytes -= size.OverdueBytes", Without: ""},
	{Name: "memory does not count overdue receipts", File: "../../keyvalue/store/account.go", With: "resident.Bytes -= resident.OverdueBytes", Without: ""},
	{Name: "a disk does not count overdue receipts", File: "../../keyvalue/store/diskshare.go", With: "-int64(s.memorySize().OverdueBytes)", Without: ""},
	{Name: "a leader trims for its followers", File: "../../keyvalue/store/durableoverdue.go", With: "range s.receivers()", Without: "range s.receivers()[:0]"},
	{Name: "overdue receipts do not lift a key's share", File: "../../keyvalue/store/durableoverdue.go", With: "e.receiptLimit(s) != 0", Without: "false"},
}

func TestRetentionRules(t *testing.T) {
	fsmtest.CheckRules(t, retentionRules, "Outage|Aging|ReceiptsAge|Overdue")
}

func TestRules(t *testing.T) {
	fsmtest.CheckRules(t, []fsmtest.Rule{
		{Name: "full memory admits upkeep", File: "../../keyvalue/store/admit.go", With: "!b.isUpkeep", Without: "true"},
	}, "^TestAFullStore")
}

// turnRules are those of ADR 151.
var turnRules = []fsmtest.Rule{
	{Name: "a key with fewer slots goes first", File: "../scheduler/rotation.go", With: "p.slots != other.slots", Without: "false"},
	{Name: "a key that was served goes last", File: "../scheduler/rotation.go", With: "p.served < other.served", Without: "false"},
	{Name: "a lane keeps jobs for other keys", File: "../scheduler/lanes.go", With: "g.jobsByLane[l.ofOwner()] >= 2*part", Without: "false"},
	{Name: "a backlog that was served goes last", File: "../scheduler/backlogs.go", With: "served.After(c.since)", Without: "served.IsZero() && false"},
	{Name: "a key takes its backlog out of a shared lane", File: "../scheduler/backlogs.go", With: "job.HasOtherTasks", Without: "false"},
	{Name: "a task passes no bookmark", File: "../scheduler/scheduler.go", With: "g.wouldPass(l, from)", Without: "false"},
	{Name: "the newest opening goes first", File: "../scheduler/decide.go", With: "oldest.waitedUntil(now) > lateOpening", Without: "false"},
	{Name: "a run is closed only after the commit", File: "cancel.go", With: "err := pending.Wait(ctx); err != nil", Without: "pending == nil"},
	{Name: "a cancelled run counts as no failure", File: "outcome.go", With: "!errors.Is(err, errCancelled)", Without: "!errors.Is(err, errors.ErrUnsupported)"},
	{Name: "a discarded task is not wanted", File: "../entries/cancel.go", With: "t != nil && !t.IsEnded", Without: "t == nil || !t.IsEnded"},
	{Name: "results may wait in a full store", File: "../entries/full.go", With: "total-largest > maxWaitingResults", Without: "true"},
	{Name: "the largest result does not count", File: "../entries/full.go", With: "total-largest > maxWaitingResults", Without: "total > maxWaitingResults"},
	{Name: "waiting results are bounded", File: "../entries/full.go", With: "total-largest > maxWaitingResults", Without: "false"},
}

func TestTurnRules(t *testing.T) {
	fsmtest.CheckRules(t, turnRules, "OneRunOfEach|TakeTurns|UsesAllSlots|Storm|Cancell|FullStore.*Results")
}

// failureRules are those of ADR 150.
var failureRules = []fsmtest.Rule{
	{Name: "a crash uses no attempt", File: "task.go", With: "o.Crashed != 0 || !isAttempt(j.cfg.Cluster.State(), err)", Without: "(o.Crashed == 0 && !isAttempt(j.cfg.Cluster.State(), err))"},
	{Name: "a last attempt waits for a late report", File: "failure.go", With: "isLast || j.mayBeBehind(ctx)", Without: "j.mayBeBehind(ctx)"},
	{Name: "an election delays the verdict", File: "failure.go", With: "isLast || j.mayBeBehind(ctx)", Without: "isLast"},
	{Name: "the wait for a late report takes no slot", File: "failure.go", With: "ticket.Leave(false)", Without: ""},
	{Name: "a turn's last chance passes no task", File: "../scheduler/suspects.go", With: " && !t.IsLastChance", Without: ""},
	{Name: "suspects fill no lane of other tasks", File: "../scheduler/lanes.go", With: "isTask && job.IsSuspect", Without: "false"},
	{Name: "a stop uses no attempt", File: "task.go", With: "!isStoppedOrCutOff(st, lost.Instance)", Without: `lost.Instance != ""`},
	{Name: "a hang is a crash", File: "failure.go", With: "(isUnhealthy && isReplaced)", Without: "(isUnhealthy && isReplaced && key == \"\")"},
	{Name: "one unhealthy owner is one crash", File: "failure.go", With: "(isUnhealthy && isReplaced)", Without: "(isUnhealthy && (isReplaced || key != \"\"))"},
	{Name: "a result inherits no crashes", File: "../entries/result.go", With: "Tries{Used: t.Used}", Without: "Tries{Used: t.Used, Crashes: t.Crashes}"},
	{Name: "suspects of both sets of slots are kept apart", File: "../scheduler/suspects.go", With: "other.suspects == 0", Without: "other.suspects >= 0"},
	{Name: "a long suspect task lets turns pass", File: "../scheduler/suspects.go", With: "t.slots.hasLongSuspect = true", Without: ""},
	{Name: "a new version finds held work", File: "../scheduler/held.go", With: "isUnchanged && s.cluster", Without: "(isUnchanged || name != \"\") && s.cluster"},
	{Name: "a resume finds held work", File: "../entries/pause.go", With: "r.k.result.schedule(first)", Without: "_ = first"},
}

func TestFailureRules(t *testing.T) {
	fsmtest.CheckRules(t, failureRules, "Parked|Crash|Suspect|StoppingHealthy|WaitingWorkIsNot")
}

// listRules are those of reading an index (ADR 155).
var listRules = []fsmtest.Rule{
	{Name: "a list waits for commits", File: "../../keyvalue/store/durableindexserve.go", With: "s.done != nil && ", Without: "false && "},
	{Name: "a list confirms its leaders", File: "../../keyvalue/store/durableindexserve.go", With: "d.e.confirm(ctx, claims)", Without: ""},
	{Name: "an unchecked leader gives no list", File: "../../keyvalue/store/durableindexserve.go", With: "s.IsProvisional() && ", Without: "false && "},
	{Name: "a shard with more of the page is read again", File: "../../keyvalue/store/durableindexserve.go", With: "case s.mayHaveMoreOf(first, wanted, read):", Without: "case false:"},
	{Name: "a shard copies only its share", File: "../../keyvalue/store/durableindexserve.go", With: "firstShare+2*wanted/len(shards)", Without: "wanted"},
	{Name: "a list needs every node", File: "../../keyvalue/store/list.go", With: "if missing < 0 {", Without: "if true {"},
	{Name: "a cursor only narrows a range", File: "../../sharding/logged/table.go", With: "min(s.Before, key)", Without: "key"},
}

func TestListRules(t *testing.T) {
	fsmtest.CheckRules(t, listRules, "ListWaits|GivesNoList|PagesOfAnIndex|ShardsCopy|ListFails|TestCursor")
}

// momentRules are those of a turn's runs (ADR 155).
var momentRules = []fsmtest.Rule{
	{Name: "a later run names the first one's version", File: "turn.go", With: "run.Earlier = t.reads.release", Without: ""},
	{Name: "a turn that writes notices a repair", File: "reads.go", With: "t.Recheck(shard, view.Version, now)", Without: "ctx.Err()"},
	{Name: "it does so after a question too", File: "reads.go", With: "err == nil && !t.onlyReads()", Without: "false"},
	{Name: "a turn that only reads uses its snapshot", File: "reads.go", With: "case !t.onlyReads():", Without: "case true:"},
	{Name: "a snapshot holds its values", File: "../../keyvalue/store/durablesnapshot.go", With: "Add(content.Items().Oldest())", Without: "Add(0)"},
	{Name: "a snapshot is released", File: "reads.go", With: "t.reads.snapshot.Release()", Without: ""},
	{Name: "snapshots delay no compaction", File: "../../keyvalue/store/clean.go", With: "if c.oldestHeldForLong() != 0 {", Without: "if c.oldestHeld() != 0 {"},
	{Name: "results count as memory", File: "reads.go", With: "return t.charge(view.Size())", Without: "return nil"},
	{Name: "answers count as they arrive", File: "ask.go", With: "r.asker.charge(r.held + r.size)", Without: "nil"},
	{Name: "a turn that is alone fits", File: "memory.go", With: "p.byGroup[k.group]-from", Without: "p.byGroup[k.group]"},
	{Name: "one group leaves memory to others", File: "memory.go", With: "limit/4*3", Without: "limit"},
}

func TestMomentRules(t *testing.T) {
	fsmtest.CheckRules(t, momentRules, "OnlyReadsKeeps|Snapshot|RepairPrecedes|NewVersionGetsNo|Memory")
}
