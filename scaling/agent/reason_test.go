package agent_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func TestTheReasonIsThatOfTheLatestCheck(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.setSick("i1", errors.New("connection refused"))
		w.launch("i1")
		w.pass(12 * time.Second)
		w.setSick("i1", errors.New("returned 400"))
		w.pass(3 * time.Second)
		wantReason(t, w.want(t, "i1", fsm.Running, fsm.Unknown), "not healthy since it started: returned 400")

		w.setSick("i1", nil)
		w.pass(time.Minute)
		wantReason(t, w.want(t, "i1", fsm.Running, fsm.Healthy), "health check passed")

		w.setSick("i1", errors.New("timed out"))
		w.pass(time.Minute)
		w.setSick("i1", errors.New("returned 503"))
		w.pass(3 * time.Second)
		wantReason(t, w.want(t, "i1", fsm.Running, fsm.Unhealthy), "3 consecutive health checks failed: returned 503")
	})
}

func TestAReasonThatKeepsChangingCostsFewWrites(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.launchAndWait("i1")
		before := w.State().Index()
		for k := range 300 {
			w.setSick("i1", fmt.Errorf("failure %d", k))
			w.pass(2 * time.Second)
		}

		if n := w.State().Index() - before; n > 15 {
			t.Errorf("ten minutes of failing checks made %d entries", n)
		}
	})
}

func TestAnInstanceGetsItsWholeGrace(t *testing.T) {
	for _, rise := range []int{1, 3} {
		rare := func(t *fsm.Template) {
			t.HealthCheck.Interval, t.HealthCheck.Grace = fsm.Duration(30*time.Second), fsm.Duration(22*time.Second)
			t.HealthCheck.Rise = rise
		}
		inBubble(t, rare, func(w *world) {
			w.setSick("late", errSick)
			w.setSick("never", errSick)
			w.launch("late", "never")

			w.pass(22*time.Second - time.Millisecond)
			w.want(t, "never", fsm.Running, fsm.Unknown)
			w.setSick("late", nil)
			w.setSick("never", errors.New("the last failure"))

			w.pass(3 * time.Second)
			w.want(t, "late", fsm.Running, fsm.Healthy)
			wantReason(t, w.want(t, "never", fsm.Failed, fsm.Unknown), "did not become healthy within 22s: the last failure")
		})
	}
}
