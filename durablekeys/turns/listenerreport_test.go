package turns_test

import (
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
