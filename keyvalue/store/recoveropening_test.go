package store_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

func TestRecoverWaitsForAStoreThatIsOpening(t *testing.T) {
	inWorld(t, 3, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 1}, func(t *testing.T, w *storetest.World) {
		putAll(t, w, "n1", "orders", 50)
		wantHint := func(when, want string) {
			t.Helper()
			_, err := w.Nodes()["n1"].Store.Recover(t.Context(), "orders", false)
			if refusal, isRefused := errors.AsType[*fsm.Error](err); !isRefused || !strings.HasPrefix(refusal.Hint, want) {
				t.Errorf("%s, the error is %#v", when, err)
			}
		}

		w.Kill("n2")
		disk := w.Kill("n3")
		wantHint("without two nodes", "start those nodes")

		disk.OpenTime = time.Minute
		w.Boot("n3", disk)
		pass(time.Second)
		wantHint("while one of them opens", "wait until that store has read its data")

		pass(2 * time.Minute)
		wantHint("once it has opened", "start those nodes")
	})
}
