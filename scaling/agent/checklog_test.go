package agent_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The history is bounded, outlives the instance, and goes with its row.
func TestCheckHistory(t *testing.T) {
	t.Parallel()
	inBubble(t, nil, func(w *world) {
		w.launch("a")
		w.pass(30 * time.Minute)
		w.setSick("a", errors.New(strings.Repeat("x", 1000)))
		w.pass(time.Minute)
		w.Must(fsm.StopInstances{Instances: []string{"a"}})
		w.pass(time.Minute)
		if got := w.agent.Checks("a"); len(got) != 100 || got[0].Problem != "" || len(got[99].Problem) != 256 {
			t.Errorf("got %d checks: %v", len(got), got)
		}
		w.Must(fsm.ForgetInstances{Instances: []string{"a"}})
		w.pass(time.Minute)
		if got := w.agent.Checks("a"); len(got) != 0 {
			t.Errorf("%d checks are kept of a forgotten instance", len(got))
		}
	})
}
