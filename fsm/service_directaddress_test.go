package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestDirectAddress(t *testing.T) {
	const address = "10.0.0.2:20001"
	for _, tt := range []struct {
		level    int
		hasTurns bool
		want     string
	}{
		{fsm.LevelDefaults - 1, true, address}, // a proxy of that level dials it
		{fsm.LevelDefaults, false, address},
		{fsm.LevelDefaults, true, ""},
	} {
		c := fsmtest.New()
		c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: tt.level})
		if got := c.State().DirectAddress(&fsm.Instance{Address: address, Turns: tt.hasTurns}); got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}
