package turns_test

import (
	"context"
	"fmt"
	"testing"
	"time"
)

func TestWaitingTurnsShareTheirWritesToDisk(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		const requests, runTime = 50, 250 * time.Microsecond // longer than a commit
		w.want(w.post("a", ""), "200 1")
		w.beforeRuns(func(context.Context, turn) error {
			pass(runTime)
			return nil
		})

		before := w.records()
		var results []<-chan string
		for range requests {
			results = append(results, w.begin("POST", "a", ""))
		}
		for n, result := range results {
			w.want(<-result, fmt.Sprint("200 ", n+2))
		}

		for name, records := range w.records() {
			if written := records - before[name]; written > requests/5 {
				t.Errorf("%s has written %d records for %d turns", name, written, requests)
			}
		}
	})
}

// records returns how many each node has written to its disk.
func (w *world) records() map[string]uint64 {
	counts := map[string]uint64{}
	for name, n := range w.Nodes() {
		_, counts[name] = n.Disk().Bounds()
	}
	return counts
}

func TestAResponseDoesNotWaitForASlowNextTurn(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.want(w.post("a", ""), "200 1")
		w.beforeRuns(func(_ context.Context, t turn) error {
			pass(time.Millisecond)
			if t.Values.Requests == 2 {
				pass(time.Second)
			}
			return nil
		})

		first, second := w.begin("POST", "a", ""), w.begin("POST", "a", "")
		pass(5 * time.Millisecond)
		if len(first) == 0 {
			t.Error("the first turn has no response yet")
		}
		w.want(<-first, "200 2")
		w.want(<-second, "200 3")
	})
}
