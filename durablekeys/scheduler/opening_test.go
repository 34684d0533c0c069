package scheduler_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
)

// Openings have small letters, and other requests capitals. They all arrive while the key is busy.
func TestTheNewestOpeningGoesFirstOnceOpeningsAreLate(t *testing.T) {
	for name, c := range map[string]struct {
		busyFor        time.Duration
		arrivals, want string
	}{
		"not within a second":            {time.Second, "abAcB", "abAcB"},
		"after it":                       {time.Second + 1, "abc", "cba"},
		"never other requests":           {time.Minute, "ABC", "ABC"},
		"behind earlier requests":        {time.Minute, "ABab", "ABba"},
		"in turns with the later others": {time.Minute, "abcdAB", "dAcBba"},
		"which starve no opening":        {time.Minute, "abABCD", "bAaBCD"},
	} {
		synctest.Test(t, func(t *testing.T) {
			q := scheduler.NewQueue(emptyCluster{fsm.NewState()}, "n1")
			running := q.Add(scheduler.Work{Group: "g", Key: "k"})

			var waiting []*scheduler.Ticket
			for _, letter := range c.arrivals {
				waiting = append(waiting, q.Add(scheduler.Work{Group: "g", Key: "k", ID: uint64(letter), IsOpening: letter >= 'a', Due: time.Now()}))
			}
			synctest.Sleep(c.busyFor)

			var got strings.Builder
			for range waiting {
				running.Leave(false)
				running = waiting[slices.IndexFunc(waiting, (*scheduler.Ticket).IsRunning)]
				got.WriteRune(rune(running.ID))
			}
			if got.String() != c.want {
				t.Errorf("%s: got %s, want %s", name, &got, c.want)
			}
		})
	}
}
