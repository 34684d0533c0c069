package turns_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// holdMessages lets the turns of messages take up to an hour, and keeps them in the program until release is called.
func (w *world) holdMessages() (release func()) {
	g, _ := w.State().Groups.Get(group)
	changed, service, route := *g, *g.Service, *g.Service.RouteByShard
	route.Alarms.Timeout = fsm.Duration(time.Hour)
	service.RouteByShard, changed.Service = &route, &service
	w.Must(fsm.PutGroup{Group: changed})

	return w.holdRuns(func(t turn) bool { return t.Kind == durablekeys.KindMessage })
}

// wantNoEffect checks that a receiver has run one message, and that nothing is left of it.
func (w *world) wantNoEffect(receiver string) {
	w.t.Helper()
	pass(3 * time.Minute)
	w.wantMessages(receiver)
	if runs, left := len(w.runsOf(receiver, durablekeys.KindMessage)), w.stored("opmdi"); runs != 1 || left != 0 {
		w.t.Errorf("after %d runs, %d entries are left", runs, left)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.ContainsFunc(w.outcomes, func(o turns.Outcome) bool {
		return o.Key == receiver && len(o.Effects.Send) == 0 && !o.Effects.IsEmpty()
	}) {
		w.t.Errorf("the outcomes are %+v", w.outcomes)
	}
}

func TestADiscardStopsARunningTurn(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, c := range map[string]struct {
		to            string
		runsOn        time.Duration
		isGroupPaused bool
	}{
		"that ends soon":                  {to: "b", runsOn: time.Second},
		"that outlasts its receipt":       {to: "b", runsOn: 5 * time.Minute},
		"of a timer":                      {to: "a", runsOn: time.Second},
		"of a timer that outlasts it":     {to: "a", runsOn: 5 * time.Minute},
		"while the group's messages wait": {to: "b", runsOn: time.Second, isGroupPaused: true},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				release := w.holdMessages()
				w.post("a", send(c.to, numbers(3)...))
				pass(time.Second)

				w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = c.isGroupPaused })
				if got := w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.DiscardMessages}).Messages; got != 3 {
					t.Fatalf("%d messages were discarded", got)
				}

				pass(c.runsOn)
				release()
				w.wantNoEffect(c.to)
			})
		})
	}
}

func TestADiscardStopsAMessageThatWaitsForItsReceiver(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		release := w.holdRuns(func(t turn) bool { return t.Key == "b" && isPost(t) })
		busy := w.begin("POST", "b", `{}`)
		w.post("a", send("b", "1"))
		pass(time.Second)

		w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.DiscardMessages})
		release()
		w.want(<-busy, "200 1")
		pass(time.Minute)
		w.wantMessages("b")
	})
}

// unreachable is a node that cannot reach any receiver.
type unreachable struct{}

func (unreachable) Release(context.Context, string, uint64, *entries.Batch) error {
	return fsm.Errorf(durablekeys.NotLeader, "", "", "its shard has no reachable leader")
}

func TestTheNextCommandFinishesAnInterruptedDiscard(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, c := range map[string]struct {
		next durablekeys.Repair
		want fsm.Kind
	}{
		"a repeat":            {next: durablekeys.Repair{Action: durablekeys.DiscardMessages, ID: "first"}},
		"another discard":     {next: durablekeys.Repair{Action: durablekeys.DiscardMessages, To: "b"}},
		"one that finds none": {next: durablekeys.Repair{Action: durablekeys.DiscardMessages, Message: "1"}, want: fsm.NotFound},
		"a deletion":          {next: durablekeys.Repair{Action: durablekeys.Delete}},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				release := w.holdMessages()
				w.post("a", send("b", "1"))
				pass(time.Second)

				whole := repairerOf(w.Nodes()["n1"])
				cutOff := whole
				cutOff.Releaser = unreachable{}
				first := w.tryRepair(cutOff, durablekeys.Repair{Key: "a", Action: durablekeys.DiscardMessages, ID: "first"})
				w.want(string(fsm.KindOf(first.Err)), string(fsm.UnknownOutcome))

				c.next.Key = "a"
				w.want(string(fsm.KindOf(w.tryRepair(cutOff, c.next).Err)), string(fsm.UnknownOutcome))
				w.want(string(fsm.KindOf(w.tryRepair(whole, c.next).Err)), string(c.want))

				release()
				w.wantNoEffect("b")
			})
		})
	}
}

func TestADiscardFailsUnlessTheReceiverConfirms(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		release := w.holdMessages()
		defer release()
		w.post("a", send("b", "1"))
		pass(time.Second)

		w.loseAnswers(func(key string) bool { return key == "b" })
		by := repairerOf(w.Nodes()["n1"])
		by.Releaser = turns.Releaser{Caller: lossyCaller{w.Nodes()["n1"].Store.Turns(), w}}
		result := w.tryRepair(by, durablekeys.Repair{Key: "a", Action: durablekeys.DiscardMessages})
		w.want(string(fsm.KindOf(result.Err)), string(fsm.UnknownOutcome))
	})
}
