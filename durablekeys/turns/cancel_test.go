package turns_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// streams has each task with the name "stream" take an hour, and counts those whose connections were closed before.
func (w *world) streams() (closed *atomic.Int64) {
	closed = new(atomic.Int64)
	w.beforeRuns(func(ctx context.Context, run turn) error {
		if isTask(run) && run.Name == "stream" && !async.Sleep(ctx, time.Hour) {
			closed.Add(1)
		}
		return ctx.Err()
	})
	return closed
}

const (
	startsStream  = `{"tasks": [{"name": "stream", "timeout": 86400}]}`
	cancelsStream = `{"cancel": ["stream"]}`
)

func TestACancelledRunIsClosedAndFreesItsSlotAsAfterATimeout(t *testing.T) {
	repairs := func(r durablekeys.Repair) func(*world) { return func(w *world) { w.repair(r) } }
	for name, c := range map[string]struct {
		cancel  func(*world)
		results []string
	}{
		"by a reply":     {func(w *world) { w.post("a", cancelsStream) }, []string{"cancelled"}},
		"by an operator": {repairs(durablekeys.Repair{Key: "a", Action: durablekeys.CancelTasks}), []string{"cancelled"}},
		"by a discard":   {repairs(durablekeys.Repair{Key: "a", Action: durablekeys.DiscardTasks}), nil},
	} {
		t.Run(name, func(t *testing.T) {
			withTaskSlots(t, 1, func(t *testing.T, w *trial) {
				closed := w.streams()
				w.post("a", startsStream)
				w.startTasks(1, "b")
				if pass(5500 * time.Millisecond); closed.Load() != 0 {
					t.Fatal("a wanted run was closed")
				}

				c.cancel(w.world)
				if pass(time.Second); closed.Load() != 1 {
					t.Fatal("the run was not closed")
				}

				// It has run for six seconds, and keeps its slot as long again.
				pass(5 * time.Second)
				w.wantTaskRuns("b", 0)
				pass(time.Second)
				w.wantResults("b", `"paid"`)

				w.wantResults("a", c.results...)
				w.wantTaskRuns("a", 1)
				if r := w.reportOf(durablekeys.KindTask); r.Failed != 0 {
					t.Errorf("the report is %+v", r)
				}

				failed := turns.Count{Group: group, Kind: durablekeys.KindTask, Result: durablekeys.TurnFailed}
				for name, n := range w.nodes {
					if count := n.runner.Counts()[failed]; count != 0 {
						t.Errorf("%s counts %d failed tasks", name, count)
					}
				}
			})
		})
	}
}

func TestACancellationReachesARunAtAFormerLeader(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.setTaskConcurrency(100)
		closed, leaders := w.streams(), map[string]string{}
		for _, key := range numbers(10) {
			w.post(key, startsStream)
			leaders[key] = w.leader(key)
		}

		w.Reshard(data, fsm.Layout{Shards: 1})
		pass(20 * time.Second)
		moved := slices.DeleteFunc(numbers(10), func(key string) bool { return leaders[key] == w.leader(key) })
		if len(moved) == 0 || closed.Load() != 0 {
			t.Fatalf("%d keys have a new leader, and %d runs were closed", len(moved), closed.Load())
		}

		for _, key := range moved {
			w.post(key, cancelsStream)
		}
		if pass(1100 * time.Millisecond); closed.Load() != int64(len(moved)) {
			t.Errorf("%d runs were closed, want %d", closed.Load(), len(moved))
		}
	})
}

func TestACancellationThatIsNotCommittedClosesNoRun(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		closed := w.streams()
		w.post("a", startsStream)
		pass(900 * time.Millisecond)

		leader, done := w.leader("a"), make(chan string, 1)
		w.Nodes()[leader].Cut.Store(w.State())
		go func() { done <- w.ask(leader, "POST", "a", cancelsStream) }()
		if pass(10 * time.Second); closed.Load() != 0 || len(w.runsOf("a", "request")) != 2 {
			t.Errorf("%d runs were closed after %d requests", closed.Load(), len(w.runsOf("a", "request")))
		}
		<-done
	})
}
