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
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
)

// ofMessages are the first letters of the entries that messages need: receipts, outboxes, pairs, messages and positions.
const ofMessages = "iopmd"

func isMessage(t turn) bool { return t.Kind == "message" }

func (w *world) report() scheduler.Report { return w.reportOf(durablekeys.KindMessage) }

func (w *world) reportOf(kind string) (sum scheduler.Report) {
	for _, n := range w.nodes {
		r := n.scheduler.Reports()[scheduler.Topic{Group: group, Kind: kind}]
		sum.Delivered += r.Delivered
		sum.Failed += r.Failed
		sum.Failing += r.Failing
		sum.Parked += r.Parked
		sum.Examples = append(sum.Examples, r.Examples...)
		sum.Jobs += r.Jobs
		sum.Running += r.Running
		sum.Demand += r.Demand
		sum.Retrying += r.Retrying
		sum.FailingKeys += r.FailingKeys
		sum.HealthyKeys += r.HealthyKeys
		sum.GaveUp += r.GaveUp
		sum.GaveUpLately += r.GaveUpLately
		sum.IsStalled = sum.IsStalled || r.IsStalled
		sum.Delay, sum.Late = max(sum.Delay, r.Delay), max(sum.Late, r.Late)
	}
	return sum
}

func TestMessagesArriveByDueTimeAndLeaveNothingBehind(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("a", `{"send": [{"to": "b", "body": "last", "delay": 20}, {"to": "a", "body": "timer", "delay": 10}, {"to": "b", "body": "later", "delay": 10}]}`)
		w.post("a", send("b", numbers(200)...))
		pass(9 * time.Second)
		w.wantMessages("b", numbers(200)...)
		w.wantMessages("a")

		pass(15 * time.Second)
		w.wantMessages("b", append(numbers(200), "later", "last")...)
		w.wantMessages("a", "timer")
		if r, runs := w.report(), w.runsOf("b", "message"); r.Delivered != 203 || r.Failed != 0 || len(runs) != 202 || runs[0].From != "a" {
			t.Errorf("after %d runs, the report is %+v", len(runs), r)
		}

		w.skip(2 * time.Minute)
		if left := w.stored(ofMessages); left != 0 {
			t.Errorf("%d entries are left", left)
		}
	})
}

func TestNoMessageLeavesBeforeItsCommit(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("a", "")
		w.delayCalls(w.leader("a"), 300*time.Millisecond)

		result := w.begin("POST", "a", send("a", "1"))
		pass(450 * time.Millisecond) // the commit and the message's own call take 300 ms each
		if len(w.runsOf("a", "message")) > 0 {
			t.Error("the message has not waited for its commit")
		}
		<-result
	})
}

func TestAFailingMessageHoldsOnlyItsPair(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.beforeRuns(func(_ context.Context, t turn) error {
			if string(t.Body) == `"bad"` {
				return fsm.Errorf(durablekeys.BadReply, "", "", "why")
			}
			return nil
		})
		w.post("a", send("b", "1", "bad", "2"))
		w.post("a", send("c", "3"))
		pass(time.Second)
		w.post("c", send("b", "4"))
		pass(3 * time.Minute)

		w.wantMessages("b", "1", "4")
		w.wantMessages("c", "3")
		r := w.report()
		if r.Failed < 7 || r.Failed > 12 || r.Failing != 1 || r.Examples[0].Key != "a" || r.Examples[0].To != "b" || r.Examples[0].Error != "why" {
			t.Errorf("the report is %+v", r)
		}

		w.before.Store(nil)
		pass(2 * time.Minute)
		w.wantMessages("b", "1", "4", "bad", "2")
		if r := w.report(); r.Failing != 0 {
			t.Errorf("afterwards, the report is %+v", r)
		}
	})
}

// refundRefuser is a version of the program that does not know the message "refund".
type refundRefuser struct{ w *world }

// SendTurn implements [durablekeys.TurnSender].
func (p refundRefuser) SendTurn(ctx context.Context, run *durablekeys.Run) error {
	var t turn
	if json.Unmarshal(run.JSON, &t) != nil || string(t.Body) != `"refund"` {
		return p.w.runUsual(ctx, run)
	}

	run.Handles = p.w.handlesOf(run.Key)
	run.Instance.Store(new("i1"))
	_, err := run.Accept([]byte(`{"status": 400, "values": {"messages": ["refused"]}}`))
	return err
}

func TestARefusedMessageWaitsForTheVersionThatKnowsIt(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.program.Store(new(durablekeys.TurnSender(refundRefuser{w})))
		w.post("a", send("b", "1", "refund", "2"))
		pass(3 * time.Minute)

		w.wantMessages("b", "1")
		if r := w.report(); r.Failing != 1 || !strings.Contains(r.Examples[0].Error, "status 400") {
			t.Errorf("the report is %+v", r)
		}

		w.program.Store(nil)
		pass(10 * time.Minute)
		w.wantMessages("b", "1", "refund", "2")
		if r := w.report(); r.Failing != 0 {
			t.Errorf("afterwards, the report is %+v", r)
		}
	})
}

func TestASlowReceiverTakesOneSlotOfItsOwner(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		release := w.holdRuns(func(t turn) bool { return isMessage(t) && t.Key == "slow" })
		for _, key := range numbers(40) {
			w.post(key, send("slow", "x"))
		}
		for _, key := range numbers(8) {
			w.post("a", send(key, "y"))
		}

		pass(time.Second)
		for _, key := range numbers(8) {
			w.wantMessages(key, "y")
		}
		release()
		pass(time.Second)
		w.wantMessages("slow", slices.Repeat([]string{"x"}, 40)...)
	})
}

func TestMessagesWaitWhileAlarmsArePaused(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = true })
		w.post("a", send("b", "1"))
		pass(time.Minute)
		w.wantMessages("b")

		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = false })
		pass(time.Second)
		w.wantMessages("b", "1")
	})
}

func TestAMessagesReceiptOutlastsALongOutageOfItsSender(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		var isCutOff atomic.Bool
		isCutOff.Store(true)
		w.loseAnswers(func(key string) bool { return key == "b" && isCutOff.Load() })
		w.post("a", send("b", "1"))
		pass(time.Second)
		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = true })
		w.skip(400 * 24 * time.Hour)

		isCutOff.Store(false)
		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = false })
		pass(5 * time.Second)
		w.wantMessages("b", "1")
		if runs, left := len(w.runsOf("b", "message")), w.stored("m"); runs != 1 || left != 0 {
			t.Errorf("after %d runs, %d messages are left", runs, left)
		}
	})
}

func TestMessagesInFlightSurviveChanges(t *testing.T) {
	for name, event := range map[string]func(*world){
		"killed node": func(w *world) { w.kill("n2") },
		"cut-off node": func(w *world) {
			w.Nodes()["n2"].Cut.Store(w.State())
			pass(5 * time.Second)
			w.kill("n2")
		},
		"power cut": func(w *world) {
			w.stopAll()
			for name, disk := range w.CutPower() {
				w.start(name, disk)
			}
		},
		"split": func(w *world) {
			if _, err := w.Nodes()["n1"].Store.Split(w.t.Context(), data, 64); err != nil {
				w.t.Fatal(err)
			}
		},
		"reshard": func(w *world) { w.Reshard(data, fsm.Layout{Shards: 7}) },
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				const keys = 8
				release := w.holdRuns(func(t turn) bool { // some batches are in their middle, and some at their start
					return isMessage(t) && (string(t.Body) == `"2"` || t.Key >= "3")
				})
				w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = true })
				for n := range keys {
					w.want(w.post(fmt.Sprint(n), send(fmt.Sprint((n+1)%keys), numbers(5)...)), "200 1")
				}
				w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = false })
				pass(100 * time.Millisecond)

				event(w)
				release()
				pass(10 * time.Second) // less than a delivery's window
				for _, key := range numbers(keys) {
					w.wantMessages(key, numbers(5)...)
				}
				if r := w.report(); r.Failed != 0 {
					t.Errorf("the program is blamed: %+v", r)
				}
			})
		})
	}
}
