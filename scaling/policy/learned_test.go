package policy_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// A steady load is sized for about twice as much, after one rise that the instances could not handle.
// Only the legacy rules learn a shortfall without a trial.
func TestWhyNamesWhatWasLearned(t *testing.T) {
	set := policy.DefaultSet("web", "requests", 12)
	s := newStory(t, &set[0], &set[1])
	s.MaxSize, s.Desired, s.Legacy = 4, 1, true
	learned := func() []string { return policy.Explain("web", s.Basis, nil, s.seen.At).Learned }

	s.run(60, reading("requests", 9.9))
	if got := learned(); len(got) > 0 {
		t.Errorf("from a steady load: %q", got)
	}

	s.run(60, reading("requests", 37.4), reading("waiting", 30))
	s.run(150, reading("requests", 9.9))
	want := []string{
		"the load usually changes by 8.1 requests/s within a minute, which adds 6.1 requests/s of headroom; this fades within hours of steady load",
		"while requests queued, an instance handled 22% less than its target, so it counts as 9.4 requests/s, not 12; this fades within hours, or once it handles more",
	}
	if got := learned(); !slices.Equal(got, want) {
		t.Errorf("after a rise:\n%s", strings.Join(got, "\n"))
	}

	s.Policies[0].Mode, s.Policies[1].Mode = fsm.ModeOff, fsm.ModeOff
	s.run(5, reading("requests", 9.9))
	if got := learned(); len(got) > 0 {
		t.Errorf("of policies that are off: %q", got)
	}
}
