package turns_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

func TestOperatorsSeeAKeysListenersBesideItsTasks(t *testing.T) {
	withChat(t, func(t *testing.T, w *world, c *chat) {
		defer close(c.finish)
		want := func(listeners int) {
			t.Helper()
			d, err := w.Nodes()[w.follower("a")].Store.DurableKeys().Inspect(t.Context(), group, "a", durablekeys.Query{})
			if err != nil || d.Listeners != listeners || d.Tasks != 1 || len(d.Values) != d.Count {
				t.Fatalf("got %+v and %v, want %d listeners, one task and all values", d, err, listeners)
			}
		}

		first, _, _ := w.open("a"), w.open("a"), w.open("a")
		first.mustSay(`{"tasks": [{"name": "think"}]}`)
		want(3)
		first.Close(durablekeys.ByClient)
		pass(time.Second)
		want(2)
	})
}

func TestAClosingTurnThatWaitsForAVersionIsReportedAndIsNoFailure(t *testing.T) {
	withChat(t, func(t *testing.T, w *world, _ *chat) {
		s := w.open("a")
		w.lacksTasks.Store(true) // the version then handles nothing
		s.Close(durablekeys.ByClient)
		pass(time.Minute)
		if r := w.reportOf(durablekeys.KindClose); r.Failing != 1 || r.Failed != 0 {
			t.Errorf("the report is %+v", r)
		}

		w.lacksTasks.Store(false)
		pass(time.Minute)
		w.wantRoom("a", 0, "null client")
		if r := w.reportOf(durablekeys.KindClose); r.Failing != 0 {
			t.Errorf("after the closing turn, the report is %+v", r)
		}
	})
}

func TestAFirstFrameHasTheLimitOfAStoredResponse(t *testing.T) {
	withChat(t, func(t *testing.T, w *world, _ *chat) {
		body := strings.Repeat("<", durablekeys.MaxStoredResponse/len(`\u003c`)+1) // the program escapes each
		head := "GET /a HTTP/1.1\r\nX-Reply: {\"body\": \"" + body + "\"}\r\n\r\n"
		_, l, err := w.nodes[w.follower("a")].listeners.Open(t.Context(), group, "a", []byte(head), nil)
		if l != nil || fsm.KindOf(err) != durablekeys.BadReply || !strings.Contains(err.Error(), "opens no listener") {
			t.Errorf("got the listener %v and the error %v", l, err)
		}
		w.wantRoom("a", 0)
	})
}

func TestOperatorsRetryAndDiscardClosingTurns(t *testing.T) {
	withChat(t, func(t *testing.T, w *world, _ *chat) {
		w.beforeRuns(func(_ context.Context, run turn) error {
			if run.Kind == durablekeys.KindClose {
				return fsm.Errorf(durablekeys.BadReply, "", "", "the handler has a bug")
			}
			return nil
		})
		w.open("a")
		for _, key := range []string{"a", "a", "b"} {
			w.open(key).Close(durablekeys.ByClient)
		}
		pass(2 * time.Minute)

		unknown := durablekeys.Repair{Key: "a", Action: durablekeys.DiscardClosings, Message: "unknown", ID: "1"}
		if err := w.tryRepair(repairerOf(w.Nodes()["n1"]), unknown).Err; fsm.KindOf(err) != fsm.NotFound {
			t.Errorf("discarding an unknown closing turn gives %v", err)
		}
		discarded := w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.DiscardClosings})
		w.beforeRuns(func(context.Context, turn) error { return nil })
		retried := w.repair(durablekeys.Repair{Key: "b", Action: durablekeys.RetryClosings})
		pass(100 * time.Millisecond)
		w.wantRoom("b", 0, "null client")

		pass(2 * time.Minute)
		w.wantRoom("a", 3)
		details, err := w.Nodes()["n1"].Store.DurableKeys().Inspect(t.Context(), group, "a", durablekeys.Query{Limit: 1})
		if err != nil || details.Listeners != 1 || discarded.Messages != 2 || retried.Messages != 1 || w.stored("c") != 0 {
			t.Errorf("%+v are discarded and %+v retried, and the key is %+v: %v", discarded, retried, details, err)
		}
	})
}
