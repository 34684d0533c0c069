package store_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

func TestFollowersOfDurableKeysLearnOfACommitOnceTheShardIsQuiet(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		follower := w.Nodes()[w.replicas("alice")[1]].Store
		var state durablekeys.State
		var uncommitted []int
		for range 2 {
			for range 3 {
				state = w.must(w.update("n1", "alice", set(state.Revision, "name", `"x"`)))
				pass(150 * time.Millisecond)
				uncommitted = append(uncommitted, follower.Uncommitted())
			}
			pass(200 * time.Millisecond)
			uncommitted = append(uncommitted, follower.Uncommitted())
		}

		if want := []int{1, 1, 1, 0, 1, 1, 1, 0}; !slices.Equal(uncommitted, want) {
			t.Errorf("after three writes and a pause, twice, a follower's replicas with uncommitted entries are %d; want %d", uncommitted, want)
		}
	})
}
