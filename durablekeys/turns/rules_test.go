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
	{Name: "level 16 keeps no receipts", File: "../../keyvalue/store/durabletx.go", With: ">= fsm.LevelDefaults", Without: ">= fsm.LevelProducts"},
}

func TestRetentionRules(t *testing.T) {
	fsmtest.CheckRules(t, retentionRules, "Outage|Aging|ReceiptsAge|Overdue")
}

func TestRules(t *testing.T) {
	fsmtest.CheckRules(t, []fsmtest.Rule{
		{Name: "full memory admits upkeep", File: "../../keyvalue/store/admit.go", With: "!b.isUpkeep", Without: "true"},
	}, "^TestAFullStore")
}
