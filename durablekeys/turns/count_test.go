package turns_test

import (
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/listeners"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
)

func TestCountersBeginAtZero(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		n := w.nodes[w.leader("a")]
		for _, kind := range []string{"request", "message", "alarm", "task", "result", "open", "frame", "close"} {
			if count, exists := n.runner.Counts()[turns.Count{Group: group, Kind: kind, Result: "failed"}]; !exists || count != 0 {
				t.Errorf("the failed turns of the kind %s: %d, %v", kind, count, exists)
			}
		}
		if count, exists := n.listeners.Counts()[listeners.Count{Group: group, Reason: durablekeys.Lost}]; !exists || count != 0 {
			t.Errorf("the lost listeners: %d, %v", count, exists)
		}

		w.post("a", "{}")
		if count := n.runner.Counts()[turns.Count{Group: group, Kind: "request", Result: "committed"}]; count != 1 {
			t.Errorf("it counts %d requests", count)
		}
	})
}

func TestAGroupHasNoCountersForWhatItDoesNotHandle(t *testing.T) {
	for hasTurns, want := range map[bool]int{false: 0, true: 10} { // of requests, messages and alarms
		withTemplate(t, fsm.NewestLevel, fsm.Template{Turns: hasTurns}, func(t *testing.T, w *world) {
			n := w.nodes["n1"]
			if counts, closed := n.runner.Counts(), n.listeners.Counts(); len(counts) != want || len(closed) > 0 {
				t.Errorf("with turns %v, it has %v and %v", hasTurns, counts, closed)
			}
		})
	}
}
