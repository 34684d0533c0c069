package turns_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

func (w *world) pause(key string) { w.repair(durablekeys.Repair{Key: key, Action: durablekeys.Pause}) }

func (w *world) resume(key string) {
	w.repair(durablekeys.Repair{Key: key, Action: durablekeys.Resume})
}

// committed counts the turns of a key, other than requests, that have taken effect.
func (w *world) committed(key string) (count int) {
	s := w.state(key)
	return s.Alarms + len(s.Messages) + len(s.Results) + s.Closings
}

func (w *world) wantCommitted(key string, want int) {
	w.t.Helper()
	if got := w.committed(key); got != want {
		w.t.Fatalf("%s has had %d scheduled turns, want %d", key, got, want)
	}
}

// wantNoTrouble checks that no node reports work of a kind as failed or late.
func (w *world) wantNoTrouble(kind string) {
	w.t.Helper()
	for name, n := range w.nodes {
		if r := n.scheduler.Reports()[scheduler.Topic{Group: group, Kind: kind}]; r.Failed > 0 || r.Failing > 0 || r.Delay >= durablekeys.LateAfter {
			w.t.Fatalf("%s reports %+v", name, r)
		}
		for count, turns := range n.runner.Counts() {
			if count.Result == "failed" && turns > 0 {
				w.t.Fatalf("%s counts %+v", name, count)
			}
		}
	}
}

func TestAPauseHoldsEveryKind(t *testing.T) {
	forEachKind(t, func(t *testing.T, w *trial) {
		w.pause("a")
		w.schedule(time.Second, "a", "b")

		// The key is busy, so its work waits in the queue before it finds the pause.
		w.takes(only(700*time.Millisecond, isPost))
		pass(time.Minute)
		for range 30 {
			done := w.begin("POST", "a", `{}`)
			pass(600 * time.Millisecond)
			w.wantNoTrouble(w.kind)
			<-done
		}

		census := w.Nodes()["n1"].Store.CountDurableKeys(t.Context())[0]
		if runs := len(w.runsOf("a", w.kind)); runs > 0 || census.LateAlarms > 0 || census.PausedKeys != 1 {
			t.Fatalf("the paused key has had %d runs, and the counts are %+v", runs, census)
		}
		w.wantCommitted("b", 1)

		w.kill(w.leader("a"))
		pass(3 * time.Minute) // retries reach their longest pause
		w.skip(time.Hour)
		w.wantCommitted("a", 0)

		w.resume("a")
		pass(11 * time.Second)
		w.wantCommitted("a", 1)
	})
}

func TestAPauseStopsARunningTurn(t *testing.T) {
	tier.Require(t, tier.CI)
	forEachKind(t, func(t *testing.T, w *trial) { // a task's run goes on, and its result waits
		w.takes(only(20*time.Second, func(run turn) bool { return run.Kind == w.kind }))
		w.schedule(time.Second, "a")
		pass(5 * time.Second)

		w.pause("a")
		pass(time.Minute)
		w.wantCommitted("a", 0)
		w.wantNoTrouble(w.kind)

		w.resume("a")
		pass(time.Minute)
		w.wantCommitted("a", 1)
	})
}

func TestTheSendersOfAPausedKeyAskRarely(t *testing.T) {
	tier.Require(t, tier.CI)
	withWorld(t, func(t *testing.T, w *world) {
		w.pause("b")
		calls := make(chan string, 10_000)
		w.loseAnswers(func(key string) bool {
			if key == "b" && len(calls) < cap(calls) {
				calls <- key
			}
			return false
		})

		for _, text := range numbers(200) {
			w.post("a", send("b", text))
			pass(time.Second)
		}
		if len(calls) > 45 {
			t.Errorf("the sender has asked %d times in 200 s", len(calls))
		}

		w.resume("b")
		pass(11 * time.Second)
		w.wantMessages("b", numbers(200)...)
	})
}

func TestAPausedKeyStillSends(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.pause("a")
		w.want(w.post("a", send("b", "1")), "200 1")
		pass(time.Second)
		w.wantMessages("b", "1")
	})
}

func TestAPauseOutlastsADeletionAndAReshard(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("b", `{}`)
		w.pause("b")
		w.post("a", send("b", "1"))
		w.repair(durablekeys.Repair{Key: "b", Action: durablekeys.Delete})
		w.Reshard(data, fsm.Layout{Shards: 2})
		pass(time.Minute)
		w.wantCommitted("b", 0)

		keys := w.Nodes()["n1"].Store.DurableKeys()
		paused, _, err := keys.ListPaused(t.Context(), group, "", "", 10)
		details, _ := keys.Inspect(t.Context(), group, "b", durablekeys.Query{})
		counted := 0
		for _, n := range w.Nodes() {
			counted += n.Store.DurableKeys().CountPaused()[group]
		}
		w.want(fmt.Sprint(paused, err, details.IsPaused, details.HasMore, counted), "[b] <nil> true false 1")
	})
}

func TestAFullDiskAcceptsAPause(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.freeDisk.Store(1 << 20)
		pass(time.Minute)
		w.want(w.post("a", `{}`), string(fsm.OutOfMemory))

		w.pause("a")
		w.resume("a")
	})
}

func TestALatePauseDoesNotUndoAResume(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		pause := durablekeys.Repair{Key: "b", Action: durablekeys.Pause, ID: "late"}
		w.repair(pause)
		w.resume("b")
		w.repair(pause)

		w.post("a", send("b", "1"))
		pass(time.Second)
		w.wantMessages("b", "1")
	})
}

func TestTheDocumentedCommandsEndALoop(t *testing.T) {
	for name, other := range map[string]string{"of two keys": "b", "of one key": "a"} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				for round := range tier.Seeds(2, 12, 50) {
					// The commands come at every phase of the loop, and also faster than its turns.
					random := rand.New(rand.NewPCG(uint64(round), 0))
					upTo := func(most time.Duration) time.Duration { return time.Duration(random.Int64N(int64(most))) }
					turnTime, gap := time.Millisecond+upTo(100*time.Millisecond), 1+upTo(100*time.Millisecond)>>(round%4*4)
					w.beforeRuns(func(ctx context.Context, run turn) error {
						if run.Kind == durablekeys.KindMessage {
							async.Sleep(ctx, turnTime)
						}
						return ctx.Err()
					})

					before := w.committed("a")
					w.post("a", send(other, "ping"))
					pass(time.Second + upTo(time.Second))
					if w.committed("a") < before+3 {
						t.Fatalf("round %d has no loop", round)
					}

					for _, r := range []durablekeys.Repair{
						{Key: "a", Action: durablekeys.Pause},
						{Key: "a", Action: durablekeys.DiscardMessages},
						{Key: other, Action: durablekeys.DiscardMessages, To: "a"},
						{Key: "a", Action: durablekeys.Resume},
					} {
						r.ID = fmt.Sprint(round, r.Action, r.To)
						w.repair(r)
						pass(upTo(gap))
					}

					ofA, ofOther := w.committed("a"), w.committed(other)
					pass(12 * time.Second)
					w.wantCommitted("a", ofA)
					w.wantCommitted(other, ofOther)
				}
			})
		})
	}
}
