package ejection_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/ejection"
)

// An instance that was cut off comes back soon after the cut, however long it
// was: until then another answers for its sessions. One that fails waits longer.
func TestTimesOut(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		name         string
		unresponsive bool
		want         []time.Duration
	}{
		{"it refuses connections", false, []time.Duration{2 * s, 4 * s, 8 * s, 16 * s}},
		{"it is unresponsive", true, []time.Duration{s, s, s, s}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := ejection.TimesOut(s, c.unresponsive, 3); !slices.Equal(got, c.want) {
				t.Errorf("it is out for %v, want %v", got, c.want)
			}
		})
	}
}

// An ejected owner gets its requests, but not while its node seems dead. That must end with the node's return.
func TestAnEjectedInstanceOnADeadNodeIsProbedSoon(t *testing.T) {
	want := []time.Duration{time.Second, time.Second}
	if got := ejection.TimesOutOnADeadNode(5*time.Minute, time.Second); !slices.Equal(got, want) {
		t.Errorf("it is probed after %v, want %v", got, want)
	}
}
