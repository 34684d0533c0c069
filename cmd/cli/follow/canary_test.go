package follow_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/cli/follow"
	"github.com/pacelinehq/paceline/fsm"
)

func TestUnmeasuredLatencyIsLeftOut(t *testing.T) {
	const rates = "errors 0.0% (v1: 0.0%)"
	warming := fsm.Measurement{Requests: 10}
	measured := fsm.Measurement{Requests: 10, P99: fsm.Duration(20 * time.Millisecond)}

	for _, c := range []struct {
		next, old fsm.Measurement
		want      string
	}{
		{warming, warming, rates},
		{warming, measured, rates},
		{measured, warming, rates + "   p99 20 ms"},
		{measured, measured, rates + "   p99 20 ms (20 ms)"},
	} {
		got := follow.CompareMeasurements(c.next, c.old, "v1")
		if got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
