package turns_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/repair"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// These are the tests of package repair, which needs the same world.

func repairerOf(n *storetest.Node) repair.Repairer {
	return repair.Repairer{Cluster: n, Store: n.Store.Repairs(), Releaser: turns.Releaser{Cluster: n, Caller: n.Store.Turns()}}
}

func (w *world) tryRepair(by repair.Repairer, r durablekeys.Repair) durablekeys.Repaired {
	if r.ID == "" {
		r.ID = fmt.Sprint(r.Action, time.Now().UnixNano())
	}
	k, _ := w.State().DurableData(group)
	return by.Repair(w.t.Context(), k, []durablekeys.Repair{r})[0]
}

func (w *world) repair(r durablekeys.Repair) durablekeys.Repaired {
	w.t.Helper()
	result := w.tryRepair(repairerOf(w.Nodes()[w.follower(r.Key)]), r)
	if result.Err != nil {
		w.t.Fatal(result.Err)
	}
	return result
}

func setRequests(key string, count int) durablekeys.Repair {
	return durablekeys.Repair{Key: key, Action: durablekeys.Set, Values: []durablekeys.Value{{Name: "requests", JSON: fmt.Append(nil, count)}}}
}

func (w *world) epoch(key string) uint64 {
	shard, _ := entries.ShardOf(w.State(), group, key)
	return shard.Epoch
}

func TestATurnRunsAgainAfterARepair(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.want(w.post("a", `{}`), "200 1")
		epoch := w.epoch("a")
		release := w.holdRuns(isPost)
		held := w.begin("POST", "a", `{}`)

		w.repair(setRequests("a", 100))
		release()
		w.want(<-held, "200 101")
		if w.epoch("a") != epoch || w.stored("ut") != 0 {
			t.Error("an owner with turns has lost its streams, or cleanup are left")
		}
	})
}

func TestARepeatedRepairUndoesNoLaterWrite(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		r := setRequests("a", 100)
		r.ID = "once"
		w.repair(r)
		w.want(w.post("a", `{}`), "200 101")

		w.kill(w.leader("a"))
		w.want(w.post("a", `{}`), "200 102")
		w.repair(r)
		w.want(w.post("a", `{}`), "200 103")
	})
}

// cutOff is a node that dies before it proposes.
type cutOff struct{ repair.Cluster }

func (cutOff) Propose(context.Context, fsm.Command) (fsm.Result, error) {
	return fsm.Result{}, errors.New("killed")
}

func TestARepairEndsTheOwnersCache(t *testing.T) {
	withVersion(t, false, func(t *testing.T, w *world) {
		epoch := w.epoch("a")
		w.repair(setRequests("a", 1))
		if w.epoch("a") != epoch+1 {
			t.Fatal("the repair has ended before the epoch")
		}

		// The next leader finishes an interrupted one, also during a pause of the alarms.
		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = true })
		dying := repairerOf(w.Nodes()[w.leader("a")])
		dying.Cluster = cutOff{dying.Cluster}
		w.want(string(fsm.KindOf(w.tryRepair(dying, setRequests("a", 2)).Err)), string(fsm.UnknownOutcome))
		w.kill(w.leader("a"))

		w.Until("the epoch is renewed", func() bool { return w.epoch("a") > epoch+1 })
		pass(time.Second)
		if left := w.stored("ut"); left != 0 {
			t.Errorf("%d entries of cleanup are left", left)
		}
	})
}

func TestAnAbandonedUploadLeavesNothing(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.want(w.post("a", `{}`), "200 1")
		part := setRequests("a", 100)
		part.Action = durablekeys.Stage
		w.repair(part)
		w.want(w.post("a", `{}`), "200 2")

		w.kill(w.leader("a"))
		pass(70 * time.Second)
		if left := w.stored("wut"); left != 0 {
			t.Errorf("%d entries are left", left)
		}
		w.want(w.post("a", `{}`), "200 3")
	})
}

func TestADeletedKeyStillRecognizesRepeats(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.want(w.post("a", `{"status": 201}`, "Idempotency-Key: 1"), "201 1")
		w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.Delete})

		w.want(w.post("a", `{"status": 201}`, "Idempotency-Key: 1"), "201 ")
		if got := w.state("a").Requests; got != 0 {
			t.Errorf("the key has %d requests", got)
		}
	})
}

func TestADiscardedMessageFreesItsPair(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.beforeRuns(func(_ context.Context, t turn) error {
			if string(t.Body) == `"bad"` {
				return fsm.Errorf(durablekeys.BadReply, "", "", "refused")
			}
			return nil
		})
		w.post("a", send("b", "1", "bad", "2"))
		pass(10 * time.Second)

		k, _ := w.State().DurableData(group)
		list, _, err := repairerOf(w.Nodes()["n1"]).Messages(t.Context(), k, "a", "", 10)
		if err != nil || len(list) != 2 || list[0].JSON != `"bad"` || list[0].LastError != "refused" || list[1].Failures != 0 {
			t.Fatalf("the messages are %+v: %v", list, err)
		}

		w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.DiscardMessages, Message: list[0].ID})
		pass(time.Second)
		w.wantMessages("b", "1", "2")
		pass(2 * time.Minute)
		if left := w.stored("opmdi"); left != 0 {
			t.Errorf("%d entries are left", left)
		}
	})
}
