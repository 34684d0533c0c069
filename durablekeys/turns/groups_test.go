package turns_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

const billing, billingData = "billing", "billing-data"

// putBilling writes a second group, which has no instances.
func (w *world) putBilling(handles []string, senders ...string) {
	route := &fsm.ShardRoute{Key: "path:1", Durable: true, Senders: &senders}
	w.Must(fsm.ApplyDescriptions{
		Templates: []fsm.PutTemplate{{Template: fsm.Template{Name: billing, Driver: "process", Command: fsm.SampleCommand, Turns: true, Handles: handles}}},
		Groups:    []fsm.PutGroup{{Group: fsm.Group{Name: billing, Template: billing, MaxSize: 1, Service: &fsm.Service{Hosts: []string{"billing.test"}, RouteByShard: route}}}},
		Keyspaces: []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: billing, Shards: 4}}, {Keyspace: fsm.Keyspace{Name: billingData, Shards: 4}}},
	})
}

var handlesGroups = []string{fsm.HandlesGroups}

func withBilling(t *testing.T, test func(*testing.T, *world)) {
	withWorld(t, func(t *testing.T, w *world) {
		w.putBilling(handlesGroups, group)
		pass(5 * time.Second)
		test(t, w)
	})
}

// bill returns the body of a request whose turn sends texts to a key of billing.
func bill(to string, texts ...string) string {
	return strings.ReplaceAll(send(to, texts...), `{"to"`, `{"group": "billing", "to"`)
}

func (w *world) wantBilled(key string, want ...string) {
	w.t.Helper()
	details, err := w.Nodes()["n1"].Store.DurableKeys().Inspect(w.t.Context(), billing, key, durablekeys.Query{Names: []string{"messages"}})
	var got []string
	for _, v := range details.Values {
		_ = json.Unmarshal(v.JSON, &got)
	}
	if err != nil || !slices.Equal(got, want) {
		w.t.Fatalf("%s has been billed %q, want %q: %v", key, got, want, err)
	}
}

func (w *world) wantWaiting(key string, count int, reason string) {
	w.t.Helper()
	k, _ := w.State().DurableData(group)
	list, _, err := repairerOf(w.Nodes()["n1"]).Messages(w.t.Context(), k, key, "", 100)
	if err != nil || len(list) != count || list[0].ToGroup != billing || len(list[0].ID) != 32 || !strings.Contains(list[0].LastError, reason) {
		w.t.Fatalf("the waiting messages are %+v, want %d with %q: %v", list, count, reason, err)
	}
}

func (w *world) wantNothingLeft() {
	w.t.Helper()
	pass(70 * time.Second)
	w.skip(2 * time.Minute)
	receipts, _, _ := w.Nodes()["n1"].Store.List(w.t.Context(), billingData, "i", "", 10) // the keyspace may be missing
	if left := w.stored(ofMessages); left+len(receipts) > 0 {
		w.t.Errorf("%d entries are left in the sender, and %d receipts in the receiver", left, len(receipts))
	}
}

func TestAKeyOfAnotherGroupIsAnotherReceiver(t *testing.T) {
	withBilling(t, func(t *testing.T, w *world) {
		w.post("a", `{"send": [{"group": "billing", "to": "a", "body": "1"}, {"to": "a", "body": "2"}, {"group": "lots", "to": "a", "body": "3"}, {"group": "billing", "to": "a", "body": "4"}]}`)
		pass(time.Second)
		w.wantBilled("a", "1", "4")
		w.wantMessages("a", "2", "3")
		w.wantNothingLeft()
	})
}

func TestMessagesWaitUntilTheOtherGroupAcceptsThem(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.want(w.post("a", bill("b", "1", "2")), "200 1")
		steps := []struct {
			change func()
			reason string
		}{
			{func() {}, "does not exist"},
			{func() { w.putBilling(handlesGroups) }, "does not accept messages from"},
			{func() { w.putBilling(nil, group) }, "--handles groups"},
			{func() { w.putBilling(handlesGroups) }, "does not accept messages from"},
			{func() {
				w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: billingData, AlarmsPaused: true}})
				g, _ := w.State().Groups.Get(billing)
				service := &fsm.Service{Hosts: g.Service.Hosts, RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true, Senders: &[]string{group}}}
				w.Must(fsm.PutGroup{Group: fsm.Group{Name: billing, Template: billing, MaxSize: 1, Service: service}})
			}, ""}, // a pause is no failure
		}
		for n, step := range steps {
			step.change()
			pass(2 * time.Minute) // the longest pause between tries, with its jitter
			w.wantWaiting("a", 2, step.reason)
			if r := w.report(); n == 0 && (r.Failing != 1 || r.Examples[0].ToGroup != billing) {
				t.Errorf("the report is %+v", r)
			}
		}
		if runs := w.runsOf("b", "message"); len(runs) > 0 {
			t.Fatalf("the program has got %+v", runs)
		}

		w.putBilling(handlesGroups, group)
		pass(15 * time.Second)
		w.wantBilled("b", "1", "2")
	})
}

func TestMessagesToADeletedGroupWaitForItsSuccessor(t *testing.T) {
	withBilling(t, func(_ *testing.T, w *world) {
		w.Must(fsm.DeleteGroup{Group: billing})
		w.Must(fsm.RemoveGroup{Group: billing})
		w.post("a", bill("b", "1"))
		pass(20 * time.Second)
		w.wantWaiting("a", 1, "does not exist")

		w.Must(fsm.DeleteKeyspace{Keyspace: billingData, Force: true})
		w.putBilling(handlesGroups, group)
		pass(70 * time.Second)
		w.wantBilled("b", "1")
	})
}

func TestAWithdrawalStopsTheNextMessageButNoRepeat(t *testing.T) {
	withBilling(t, func(t *testing.T, w *world) {
		var isLost atomic.Bool
		w.loseAnswers(func(key string) bool { return key == "b" && !isLost.Swap(true) })
		release := w.holdRuns(func(t turn) bool { return string(t.Body) == `"2"` })
		w.post("a", bill("b", "1", "2", "3"))
		pass(time.Second)

		w.putBilling(handlesGroups)
		release()
		pass(5 * time.Second)
		w.wantBilled("b", "1")
		w.wantWaiting("a", 2, "does not accept messages from")

		w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.DiscardMessages, ToGroup: billing, To: "b"})
		w.wantNothingLeft()
	})
}

func TestAMessageOfReplacedDataTakesNoEffect(t *testing.T) {
	withBilling(t, func(t *testing.T, w *world) {
		release := w.holdRuns(isMessage)
		w.post("a", bill("b", "1"))
		pass(time.Second)

		data, _ := w.State().DurableData(group)
		w.Must(fsm.StageKeyspace{Keyspace: *data, Attempt: "a", Replaces: data.ID})
		pass(5 * time.Second)
		w.Must(fsm.CommitBackup{Backup: "empty", ClusterID: w.State().ClusterID(), Attempt: "a", Keyspaces: 1, Force: true})
		release()
		pass(40 * time.Second)
		w.wantBilled("b")
	})
}

func TestDiscardingWritesNothingInAGroupThatNeverListedTheSender(t *testing.T) {
	for name, create := range map[string]func(*world){"it exists": func(w *world) { w.putBilling(handlesGroups) }, "it is missing": func(*world) {}} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				create(w)
				w.post("a", bill("a", "1", "2"))
				pass(5 * time.Second)

				if r := w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.DiscardMessages, To: "a"}); r.Messages != 0 {
					t.Errorf("the own key has selected %d messages", r.Messages)
				}
				w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.DiscardMessages})
				receipts, _, _ := w.Nodes()["n1"].Store.List(t.Context(), billingData, "i", "", 10)
				if left := w.stored(ofMessages); left+len(receipts) > 0 {
					t.Errorf("%d entries and %d receipts are left", left, len(receipts))
				}
			})
		})
	}
}

func TestTheSenderLearnsNoTextOfAnotherGroupsFailure(t *testing.T) {
	withBilling(t, func(t *testing.T, w *world) {
		w.beforeRuns(func(_ context.Context, t turn) error {
			if isMessage(t) {
				return fsm.Errorf(durablekeys.BadReply, "", "", "the value %q is not valid", "card-4242")
			}
			return nil
		})
		w.post("a", bill("b", "1"))
		pass(20 * time.Second)

		w.wantWaiting("a", 1, "bad_reply")
		if report := fmt.Sprint(w.report()); strings.Contains(report, "card-4242") {
			t.Errorf("the report is %s", report)
		}
	})
}

func TestAGroupInAMessageNeedsAValidName(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.want(w.post("a", `{"send": [{"group": "a/b", "to": "b"}]}`), string(durablekeys.BadReply))
		w.want(w.post("a", `{"send": [{"group": "", "to": "b"}]}`), "200 1")
	})
}
