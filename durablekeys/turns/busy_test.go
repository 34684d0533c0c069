package turns_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

// The key "hot" gets a number of requests a second, and each turn takes 200 ms.
func TestAnOverloadedKeyHasALongQueue(t *testing.T) {
	for _, c := range []struct{ perSecond, seconds, wantKeys int }{{9, 15, 1}, {9, 5, 0}, {5, 15, 0}, {4, 15, 0}} {
		withWorld(t, func(t *testing.T, w *world) {
			w.beforeRuns(func(context.Context, turn) error {
				pass(200 * time.Millisecond)
				return nil
			})

			var clients sync.WaitGroup
			defer clients.Wait()
			for range 3 { // a short queue that stands
				clients.Go(func() { w.post("hot", "") })
			}
			for range c.perSecond * c.seconds {
				clients.Go(func() { w.post("hot", "") })
				pass(time.Second / time.Duration(c.perSecond))
			}

			if long := w.nodes[w.leader("hot")].scheduler.LongQueues()[group]; long.Keys != c.wantKeys {
				t.Errorf("%+v: the long queues are %+v", c, long)
			}
		})
	}
}

func TestEachMessageOfABatchCountsAsATurn(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("a", send("b", numbers(100)...))
		pass(5 * time.Second)

		busiest := w.nodes[w.leader("b")].queue.Busiest(durablekeys.LoadQuery{Group: group, Limit: 1})
		if len(busiest) != 1 || string(busiest[0].Key) != "b" || busiest[0].Turns != 100 {
			t.Errorf("the busiest keys are %+v", busiest)
		}
	})
}

func TestAQuestionCountsAtTheAskedKey(t *testing.T) {
	withQuestions(t, func(t *testing.T, w *world, _ *scripted) {
		for _, asker := range numbers(20) {
			w.post(asker, asking(`{"key": "anna"}`))
		}

		busiest := w.nodes[w.leader("anna")].queue.Busiest(durablekeys.LoadQuery{Group: group, Limit: 1})
		if len(busiest) != 1 || string(busiest[0].Key) != "anna" || busiest[0].Turns != 20 {
			t.Errorf("the busiest keys are %+v", busiest)
		}
	})
}
