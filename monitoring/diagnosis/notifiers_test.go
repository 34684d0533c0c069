package diagnosis_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestNotifierWarnings(t *testing.T) {
	c := fsmtest.New()
	began := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	c.Clock = func() time.Time { return began }
	ops := fsm.Notifier{Name: "ops", URLSecret: "hook"}
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.CloseCluster{Key: make([]byte, 32)},
		fsm.PutSecret{Secret: "hook", Sealed: []byte{1}}, fsm.PutNotifier{Notifier: ops})

	record := func(heartbeat bool, failure string) {
		state, _ := c.State().NotifierStates.Get("ops")
		c.Must(fsm.RecordDelivery{Term: fsmtest.Term, Notifier: "ops", Generation: state.Generation, Heartbeat: heartbeat, Error: failure})
	}
	expect := func(after time.Duration, want ...string) {
		t.Helper()
		var got []string
		for _, w := range diagnosis.Diagnose(diagnosis.Input{Node: "n1", State: c.State(), Now: began.Add(after)}).Warnings {
			if w.Kind == client.ProblemNotifier {
				got = append(got, w.Code+": "+w.Message)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("after %s: %q, want %q", after, got, want)
		}
	}
	const messages = "notifier_failing: notifier ops cannot deliver messages: refused"
	const heartbeats = "heartbeat_failing: notifier ops cannot deliver heartbeats: slow"

	expect(time.Hour)
	record(false, "refused")
	record(true, "slow")
	expect(10 * time.Second)
	expect(time.Minute, messages)
	expect(2*time.Minute, messages, heartbeats)

	record(true, "")
	expect(time.Hour, messages)

	ops.Paused = true
	c.Must(fsm.PutNotifier{Notifier: ops})
	expect(time.Hour, "notifier_paused: notifier ops is paused")
}
