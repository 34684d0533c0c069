package store_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

func TestOnlyACurrentStoreSkipsItsConfirmation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fsmtest.New()
		c.Must(fsm.InitCluster{ID: "c"})
		st := c.State()

		if !store.SkipsConfirmation(st, st.Index(), 7*time.Second) {
			t.Error("a current store asks the leader")
		}
		if store.SkipsConfirmation(st, st.Index()+1, 0) {
			t.Error("a store that is behind counts as serving")
		}
		if store.SkipsConfirmation(st, st.Index(), 9*time.Second) {
			t.Error("a store that may not reach the leader counts as serving")
		}
	})
}
