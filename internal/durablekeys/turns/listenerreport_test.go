package turns_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/durablekeys"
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
