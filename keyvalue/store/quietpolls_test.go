package store_test

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

func TestPollsSlowDownWhileNothingChanges(t *testing.T) {
	all := make([]int64, 8)
	poll := store.Poller()
	expect := func(when string, ownBytes int64, want ...int) {
		t.Helper()
		var got []int
		asked := map[uint64]bool{}
		for range want {
			due := poll(ownBytes, all)
			got = append(got, len(due))
			for _, number := range due {
				asked[number] = true
			}
		}
		if !slices.Equal(got, want) || len(asked) != len(all) {
			t.Errorf("%s: %d stores were asked, in passes of %v; want all, in %v", when, len(asked), got, want)
		}
	}

	expect("at first", 1, 4, 4, 1)
	expect("in a quiet time", 1, 1, 1, 1, 1, 1, 1, 1, 1)
	expect("after a write here", 2, 4, 4, 1)

	all[3]++
	expect("after a write elsewhere", 2, 4, 4, 1)
}
