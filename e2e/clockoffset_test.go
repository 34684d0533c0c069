//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/clockoffset"
	"github.com/pacelinehq/paceline/internal/testing/release"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestWrongClockAtTheFounding founds a cluster on a clock that is two hours ahead, and then corrects that clock.
func TestWrongClockAtTheFounding(t *testing.T) {
	t.Parallel()
	full(t)
	tier.RequireProgram(t, python)

	f := newReleaseFleet(t, release.Latest(), 1)
	f.mustRun(present(), "keygen cluster.key")
	n := f.nodes[0]
	n.binary = f.binaryWithClockAhead(2 * time.Hour)
	n.start()
	f.whole()
	n.term()
	f.startNew(n)
	f.whole()
	f.reachesNewestLevel()
	f.deployRecorder(present())

	eventually(t, settleDeadline, "the offset", func() error {
		s, err := n.state()
		if err == nil && !clockoffset.In(s).IsActive(s.Time()) {
			err = errors.New("none is recorded")
		}
		return err
	})
	if offset, err := n.digestCounter("clock_offset_seconds"); err != nil || offset < 3600 || offset > 7200 {
		t.Errorf("the metric has an offset of %v: %v", offset, err)
	}
	eventually(t, settleDeadline, "the finding", func() error {
		status, err := n.cli().Status(t.Context())
		if err != nil {
			return err
		}
		for _, w := range status.Warnings {
			if w.Code == "cluster_time_ahead" {
				t.Log(w.Message)
				return nil
			}
		}
		return fmt.Errorf("the warnings are %+v", status.Warnings)
	})

	in := func(d time.Duration) string { return time.Now().Add(d).Format(time.RFC3339) }
	f.takeTurn(turnRequest{key: "lot", body: fmt.Sprintf(`{"alarm": %[1]q, "send": [
		{"to": "lot", "body": {"values": {"last": 1}}, "at": %[1]q},
		{"to": "lot", "body": {"values": {"last": 2}}, "at": %[2]q}]}`, in(time.Hour), in(5*time.Second))})
	if last := f.awaitTurns("lot", 2).Values.Last; last != 2 {
		t.Errorf("the timer %d has rung", last)
	}
}
