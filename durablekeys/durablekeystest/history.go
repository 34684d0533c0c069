package durablekeystest

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

// SavedJSON is what [TurnHistory] has of the failed message.
const SavedJSON = `{"id":"cc00000000000003","key":"stock","kind":"message","from":"order","body":9007199254740993}`

// TurnHistory has the same turns in every group. The key alice has paid, which has sent a message to order, one to the group
// billing, and one that has not run. The key order has sent one that keeps failing at stock. The key bob has sent one that fails, and its own turn is lost.
// The key trip has a task with a result, and one that gave up.
type TurnHistory struct{}

func someTurns() []durablekeys.TurnRecord {
	message := func(id, group, key string) durablekeys.TurnLink {
		return durablekeys.TurnLink{Kind: durablekeys.KindMessage, ID: id, Group: group, Key: []byte(key)}
	}
	const pay, order, stock, large, invoice = "aa00000000000001", "bb00000000000002", "cc00000000000003", "cd00000000000004", "ee00000000000005"

	return []durablekeys.TurnRecord{
		{Key: []byte("alice"), ID: pay, Kind: "request", Cause: "POST /pay\x1b[2J", Result: durablekeys.TurnCommitted, Status: 200, Count: 1,
			Changed: []string{"paid"}, Started: []durablekeys.TurnLink{message(order, "", "order"), message(invoice, "billing", "\xff"), message("ff", "", "mail")}},
		{Key: []byte("order"), ID: order, Kind: "message", Cause: "message from alice", Result: durablekeys.TurnFailed, Status: 503, Count: 1,
			CausedBy: new(message(order, "", "alice"))},
		{Key: []byte("order"), ID: order, Kind: "message", Cause: "message from alice", Result: durablekeys.TurnCommitted, Status: 200, Count: 1,
			CausedBy: new(message(order, "", "alice")), Started: []durablekeys.TurnLink{message(stock, "", "stock")}},
		{Key: []byte("stock"), ID: large, Kind: "message", Cause: "message from bob", Result: durablekeys.TurnFailed, Error: "no reply", Count: 1,
			CausedBy: new(message(large, "", "bob")), Size: 2 * durablekeys.MaxSavedTurn},
		{Key: []byte("stock"), ID: stock, Kind: "message", Cause: "message from order", Result: durablekeys.TurnFailed, Status: 500, Count: 3,
			CausedBy: new(message(stock, "", "order")), Size: len(SavedJSON), IsSavable: true},
		{Key: []byte("trip"), ID: "f100000000000006", Kind: "task", Cause: "task hotel, attempt 1", Result: durablekeys.TurnCommitted, Status: 200, Count: 1,
			TaskEnding: "{\"refused\":\"\x1b[2J\"}"},
		{Key: []byte("trip"), ID: "f200000000000007", Kind: "task", Cause: "task car, attempt 1", Result: durablekeys.TurnFailed, Status: 200, Count: 1,
			Error: "the task gave up", TaskEnding: "no licence"},
	}
}

// Turns implements [durablekeys.TurnHistory].
func (TurnHistory) Turns(_ context.Context, q durablekeys.TurnQuery) (list durablekeys.TurnRecords, missing []string) {
	list.Since = time.Date(2020, 1, 1, 12, 0, 0, 0, time.UTC)
	for n, r := range someTurns() {
		r.Node, r.Version, r.InProgram = "n1", 1, 2*time.Millisecond
		r.First, r.Time = list.Since, list.Since.Add(time.Duration(n)*time.Second)
		if string(r.Key) == string(q.Key) || (len(q.Key) == 0 && r.Result == durablekeys.TurnFailed) {
			list.Records = append(list.Records, r)
		}
	}
	return list, []string{"n2"}
}

// SavedTurn implements [durablekeys.TurnHistory].
func (TurnHistory) SavedTurn(_ context.Context, q durablekeys.TurnQuery) (saved durablekeys.SavedTurn, missing []string) {
	for _, r := range someTurns() {
		if r.IsSavable && r.ID == q.ID && string(r.Key) == string(q.Key) {
			saved.JSON = []byte(SavedJSON)
		}
	}
	return saved, []string{"n2"}
}
