package canary_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// TestSuspicionIgnoresTheGapOfStoppingFirst has a group of one, with a request per second and a slow start.
func TestSuspicionIgnoresTheGapOfStoppingFirst(t *testing.T) {
	m := canary.NewMeter(fsm.Comparison{})
	m.RememberOld(fsm.Measurement{Requests: 1000}, nil)
	m.Reroute(0, 0, 1)

	m.Reroute(time.Second, 0, 0)
	for now := 10 * time.Second; now < 40*time.Second; now += time.Second {
		m.RecordUnserved(now)
	}

	m.Reroute(40*time.Second, 1, 0)
	for now := 40 * time.Second; now < 50*time.Second; now += time.Second {
		m.Record(canary.Attempt{IsNew: true, Began: now, Ended: now, Status: 200})
	}

	if got := canary.Assess(m.Read(50*time.Second), "v7"); got.Suspicion != "" {
		t.Errorf("a version that has failed no request is suspected: %s", got.Suspicion)
	}
}

func TestSuspicionSaysThatTheOldVersionFailedToo(t *testing.T) {
	for oldStatus, isTold := range map[int]bool{200: false, 500: true} {
		m := canary.NewMeter(fsm.Comparison{})
		m.RememberOld(fsm.Measurement{Requests: 10000, Errors: 1}, nil)
		m.Reroute(0, 1, 1)
		for now := time.Duration(0); now < 5*time.Second; now += 100 * time.Millisecond {
			m.Record(canary.Attempt{IsNew: true, Began: now, Ended: now, Status: 500})
			m.Record(canary.Attempt{Began: now, Ended: now, Status: oldStatus})
		}

		got := canary.Assess(m.Read(5*time.Second), "v7").Suspicion
		if got == "" || strings.Contains(got, "but 100% during the rollout") != isTold {
			t.Errorf("if the old version responds with %d, the suspicion is %q", oldStatus, got)
		}
	}
}
