package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestNextShareOutsideTheStages(t *testing.T) {
	for passed, want := range map[int]int{-1: 0, 0: 10, 1: 50, 2: 0} {
		r := fsm.Rollout{Shares: []int{10, 50}}
		r.Passed = passed
		if got := r.NextShare(); got != want {
			t.Errorf("after %d stages: got %d, want %d", passed, got, want)
		}
	}
}
