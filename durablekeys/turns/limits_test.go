package turns_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// setters has, for each kind of scheduled work, the body of a request that gives its key such work for a time,
// which is after a delay.
var setters = map[string]func(key, at string, delay time.Duration) string{
	durablekeys.KindAlarm: func(_, at string, _ time.Duration) string { return fmt.Sprintf(`{"alarm": %q}`, at) },
	durablekeys.KindMessage: func(key, at string, _ time.Duration) string {
		return fmt.Sprintf(`{"send": [{"to": %q, "body": "timer", "at": %q}]}`, key, at)
	},
	durablekeys.KindTask: func(_, _ string, delay time.Duration) string {
		return start(1, fmt.Sprintf(`{"delay": %f}`, delay.Seconds()))
	},
	durablekeys.KindResult: func(_, at string, _ time.Duration) string {
		return start(1, fmt.Sprintf(`{"body": {"until": %q}}`, at))
	},
}

// trial is a world in which one kind of work is tried. One node leads all keys, as an owner's own node usually does.
type trial struct {
	*world
	kind string

	mu sync.Mutex
	// began has the times at which that kind has reached the program, by key.
	began map[string][]time.Time
}

func withKind(t *testing.T, kind string, test func(*testing.T, *trial)) {
	withWorld(t, func(t *testing.T, w *world) {
		w.setTaskConcurrency(2000) // a result is due when its task ends
		w.Reshard(data, fsm.Layout{Shards: 1})
		pass(10 * time.Second)
		test(t, &trial{world: w, kind: kind, began: map[string][]time.Time{}})
	})
}

// forEachKind runs a test of slots or failures for every kind.
func forEachKind(t *testing.T, test func(*testing.T, *trial)) {
	for _, kind := range turns.NewRunner(turns.Config{Queue: &scheduler.Queue{}}).Kinds() {
		t.Run(kind.Name, func(t *testing.T) { withKind(t, kind.Name, withFourSlots(test)) })
	}
}

// withFourSlots gives a test of tasks as many slots as the other kinds have by default.
func withFourSlots(test func(*testing.T, *trial)) func(*testing.T, *trial) {
	return func(t *testing.T, w *trial) {
		if w.kind == durablekeys.KindTask {
			w.setTaskConcurrency(4)
		}
		test(t, w)
	}
}

// forSomeKinds is forEachKind for a slow test of the scheduler, which all kinds share. The ci tier takes alarms,
// messages and tasks, and the nightly tier takes every kind.
func forSomeKinds(t *testing.T, test func(*testing.T, *trial)) {
	forKindsInCI(t, []string{durablekeys.KindAlarm, durablekeys.KindMessage, durablekeys.KindTask}, test)
}

// forKindsInCI is forSomeKinds with a choice of the kinds that the ci tier takes.
func forKindsInCI(t *testing.T, kinds []string, test func(*testing.T, *trial)) {
	tier.Require(t, tier.CI)
	if tier.Includes(tier.Nightly) {
		forEachKind(t, test)
		return
	}

	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) { withKind(t, kind, withFourSlots(test)) })
	}
}

// schedule gives keys work that is due after a delay, and returns that time.
func (w *trial) schedule(delay time.Duration, keys ...string) (due time.Time) {
	due, at := time.Now().Add(delay), w.Now().Add(delay).Format(time.RFC3339Nano)
	for _, key := range keys {
		if w.kind == durablekeys.KindClose { // it is due when its client leaves
			s := w.openAt(w.leader(key), key, `{}`)
			time.AfterFunc(time.Until(due), func() { s.Close(durablekeys.ByClient) })
			continue
		}
		if got := w.post(key, setters[w.kind](key, at, time.Until(due))); !strings.HasPrefix(got, "200 ") {
			w.t.Fatal(got)
		}
	}
	return due
}

// takes has each run take as long as a function says. A run of over 30 s times out then.
func (w *trial) takes(duration func(turn) time.Duration) {
	w.beforeRuns(func(ctx context.Context, run turn) error {
		if run.Kind == w.kind {
			w.mu.Lock()
			w.began[run.Key] = append(w.began[run.Key], time.Now())
			w.mu.Unlock()
		}

		d := duration(run)
		if async.Sleep(ctx, min(d, 30*time.Second)); d > 30*time.Second {
			return fsm.Errorf(durablekeys.TimedOut, "", "", "no reply within 30 s")
		}
		return ctx.Err()
	})
}

// only is for [trial.takes]: the runs that a function selects take a time, and the others none.
func only(d time.Duration, selects func(turn) bool) func(turn) time.Duration {
	return func(run turn) time.Duration {
		if selects(run) {
			return d
		}
		return 0
	}
}

// wantWithin checks that the keys' first runs have begun at most a time after they were due.
func (w *trial) wantWithin(most time.Duration, due time.Time, keys ...string) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, key := range keys {
		if began := w.began[key]; len(began) == 0 || began[0].Sub(due) > most {
			w.t.Fatalf("the %s of %s was due at %v, and has run at %v; want within %s", w.kind, key, due, began, most)
		}
	}
}

// keepBusy has clients post to a key for a time, and waits for them.
func (w *trial) keepBusy(key string, clients int, d time.Duration) {
	var wg sync.WaitGroup
	end := time.Now().Add(d)
	for range clients {
		wg.Go(func() {
			for time.Now().Before(end) {
				if got := w.post(key, ""); !strings.HasPrefix(got, "200 ") {
					w.t.Errorf("a client has got %q", got)
					return
				}
			}
		})
	}
	wg.Wait()
}

func prefixed(prefix string, count int) (keys []string) {
	for _, n := range numbers(count) {
		keys = append(keys, prefix+n)
	}
	return keys
}

func TestABusyKeysWorkWaitsOnlyForWhatCameBeforeIt(t *testing.T) {
	for clients, turnTime := range map[int]time.Duration{6: 5 * time.Second, 8: 5 * time.Second, 70: 500 * time.Millisecond} {
		t.Run(fmt.Sprint(clients, " clients"), func(t *testing.T) {
			forSomeKinds(t, func(_ *testing.T, w *trial) {
				due := w.schedule(11*time.Second, "lot")
				w.takes(only(turnTime, isPost))
				w.keepBusy("lot", clients, time.Minute)
				w.wantWithin(time.Duration(clients)*turnTime, due, "lot")
			})
		})
	}
}

// The key is never free at the same moment as a slot.
func TestABusyKeysWorkGetsASlotOfABusyOwner(t *testing.T) {
	forSomeKinds(t, func(_ *testing.T, w *trial) {
		due := w.schedule(20*time.Second, "lot")
		w.schedule(15*time.Second, prefixed("early", 4)...)
		w.schedule(21*time.Second, numbers(100)...)
		w.takes(func(run turn) time.Duration {
			return map[bool]time.Duration{true: 1100 * time.Millisecond, false: 7 * time.Second}[isPost(run)]
		})

		w.keepBusy("lot", 2, time.Minute)
		w.wantWithin(12*time.Second, due, "lot")
	})
}

func TestBusyKeysDelayNoOtherKeysWork(t *testing.T) {
	tier.Require(t, tier.CI)
	forEachKind(t, func(_ *testing.T, w *trial) {
		busy := prefixed("busy", 30)
		w.schedule(5*time.Second, busy...)
		due := w.schedule(6*time.Second, "idle")

		w.takes(only(25*time.Second, isPost))
		for _, key := range busy {
			w.begin("POST", key, "")
		}
		pass(time.Minute)
		w.wantWithin(100*time.Millisecond, due, "idle")
		w.wantWithin(21*time.Second, due, busy...)
	})
}

func TestRequestsPassWorkThatOnlyLacksASlot(t *testing.T) {
	forEachKind(t, func(t *testing.T, w *trial) {
		w.takes(only(20*time.Second, func(run turn) bool { return run.Kind == w.kind }))
		w.schedule(time.Second, numbers(4)...)
		w.schedule(2*time.Second, "lot")
		pass(4 * time.Second)

		began := time.Now()
		if w.want(w.post("lot", ""), "200 2"); time.Since(began) > time.Second || len(w.runsOf("lot", w.kind)) > 0 {
			t.Errorf("the request has taken %s", time.Since(began))
		}

		demand := 1
		if w.kind == durablekeys.KindTask { // the running ones may hang at their provider
			demand = 0
		}
		if r := w.reportOf(w.kind); r.Running != 4 || r.Late < time.Second || r.Demand != demand {
			t.Errorf("the report is %+v", r)
		}
	})
}

func TestWorkThatRunsWithinItsTimeoutIsNotLate(t *testing.T) {
	forEachKind(t, func(t *testing.T, w *trial) {
		w.takes(only(25*time.Second, func(run turn) bool { return run.Kind == w.kind }))
		w.schedule(time.Second, "lot")
		pass(20 * time.Second)
		if r := w.reportOf(w.kind); r.Running != 1 || r.Delay != 0 {
			t.Errorf("the report is %+v", r)
		}
	})
}

func TestASlowOwnerDelaysNoOtherOwnersWork(t *testing.T) {
	forSomeKinds(t, func(t *testing.T, w *trial) {
		w.addOwner()
		isSlow := func(key string) bool { return entries.OwnerOf(w.State(), group, key).ID == "i1" }
		w.takes(only(5*time.Second, func(run turn) bool { return run.Kind == w.kind && isSlow(run.Key) }))

		due := w.schedule(time.Minute, numbers(1500)...)
		pass(70 * time.Second)
		w.wantWithin(5*time.Second, due, slices.DeleteFunc(numbers(1500), isSlow)...)
		if r := w.reportOf(w.kind); r.Jobs > 300 || r.Jobs < 200 {
			t.Errorf("the slow owner's backlog is not in the store: %+v", r)
		}
	})
}

func TestWaitingWorkFollowsItsKeyToANewOwner(t *testing.T) {
	forSomeKinds(t, func(t *testing.T, w *trial) {
		w.takes(only(time.Hour, func(run turn) bool {
			return run.Kind == w.kind && entries.OwnerOf(w.State(), group, run.Key).ID == "i1"
		}))
		w.schedule(30*time.Second, numbers(1000)...)
		pass(35 * time.Second)

		w.addOwner()
		moved := slices.DeleteFunc(numbers(1000), func(key string) bool { return entries.OwnerOf(w.State(), group, key).ID == "i1" })
		w.wantWithin(0, time.Now(), moved...)
	})
}

// The proxy gives up after 30 s, but each handler keeps its worker for 50 s.
func TestHandlersThatOverrunTheirTimeoutDoNotPileUp(t *testing.T) {
	tier.Require(t, tier.CI)
	forEachKind(t, func(t *testing.T, w *trial) {
		w.takes(only(50*time.Second, func(run turn) bool { return run.Kind == w.kind }))
		w.schedule(5*time.Second, numbers(60)...)
		pass(5 * time.Minute)

		w.mu.Lock()
		defer w.mu.Unlock()
		var all []time.Time
		for _, times := range w.began {
			all = append(all, times...)
		}
		slices.SortFunc(all, time.Time.Compare)
		for n := 4; n < len(all); n++ {
			if all[n].Sub(all[n-4]) < 50*time.Second {
				t.Fatalf("five handlers have run at once, from %v", all[n-4:n+1])
			}
		}
		if len(all) < 16 {
			t.Errorf("only %d handlers have run", len(all))
		}
	})
}

// wantPromptWork checks that new work keeps running at once for three minutes.
func (w *trial) wantPromptWork() {
	w.t.Helper()
	for _, key := range prefixed("credit", 90) {
		due := w.schedule(0, key)
		pass(2 * time.Second)
		w.wantWithin(100*time.Millisecond, due, key)
	}
}

func hangs(run turn) bool { return !isPost(run) && strings.HasPrefix(run.Key, "mail") }

func TestWorkThatHasTimedOutLeavesASlotToOtherWork(t *testing.T) {
	for _, count := range []int{60, 400} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			forSomeKinds(t, func(_ *testing.T, w *trial) {
				w.beforeRuns(func(_ context.Context, run turn) error {
					if hangs(run) {
						return fsm.Errorf(durablekeys.TimedOut, "", "", "no reply")
					}
					return nil
				})
				w.schedule(0, prefixed("mail", count)...)
				pass(time.Second)

				w.takes(only(time.Hour, hangs))
				w.wantPromptWork()
			})
		})
	}
}

// Each slot that becomes free is the last one.
func TestWorkThatHasTimedOutGetsASlotOfABusyOwner(t *testing.T) {
	for _, clients := range []int{0, 2} {
		t.Run(fmt.Sprint(clients, " clients"), func(t *testing.T) {
			forSomeKinds(t, func(_ *testing.T, w *trial) {
				w.beforeRuns(func(_ context.Context, run turn) error {
					if hangs(run) {
						return fsm.Errorf(durablekeys.TimedOut, "", "", "no reply")
					}
					return nil
				})
				w.schedule(0, "mail")
				pass(100 * time.Millisecond)

				w.takes(func(run turn) time.Duration {
					if !isPost(run) {
						return 7 * time.Second
					}
					return only(1100*time.Millisecond, func(run turn) bool { return run.Key == "mail" })(run)
				})
				due := w.schedule(0, prefixed("early", 4)...)
				w.schedule(3*time.Second, numbers(100)...)
				w.keepBusy("mail", clients, time.Minute)
				pass(time.Minute)
				w.wantWithin(16*time.Second, due, "mail")
			})
		})
	}
}

// The other tests are about what only messages have: a sender that is not their key, and a backlog.

func TestOneSendersHangingMessagesLeaveASlotToOthers(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, count := range []int{60, 1000} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			withKind(t, durablekeys.KindMessage, func(_ *testing.T, w *trial) {
				var list []string
				for _, key := range prefixed("mail", count) {
					list = append(list, fmt.Sprintf(`{"to": %q, "body": "news"}`, key))
				}
				w.takes(only(time.Hour, hangs))
				w.want(w.post("newsletter", `{"send": [`+strings.Join(list, ",")+`]}`), "200 1")
				w.wantPromptWork()
			})
		})
	}
}

func TestABacklogOfMessagesLocksNoClientOut(t *testing.T) {
	withKind(t, durablekeys.KindMessage, func(t *testing.T, w *trial) {
		w.takes(only(100*time.Millisecond, isMessage))
		for _, key := range numbers(20) {
			w.post(key, send("hot", numbers(100)...))
		}

		for range 20 {
			pass(time.Second)
			began := time.Now()
			if got := w.post("hot", ""); !strings.HasPrefix(got, "200 ") || time.Since(began) > time.Second {
				t.Fatalf("a request has got %q after %s", got, time.Since(began))
			}
		}
		if r := w.report(); r.Delay < 15*time.Second {
			t.Errorf("the report is %+v", r)
		}
	})
}

func TestABusyKeysSlowTimersEachKeepTheirPosition(t *testing.T) {
	withKind(t, durablekeys.KindMessage, func(t *testing.T, w *trial) {
		const timers = 30
		first := time.Now().Add(10 * time.Second)
		for n := range timers {
			w.schedule(time.Until(first)+time.Duration(n)*time.Second, "lot")
		}
		w.takes(func(run turn) time.Duration {
			return map[bool]time.Duration{true: 4 * time.Second, false: 200 * time.Millisecond}[isPost(run)]
		})
		w.keepBusy("lot", 6, 3*time.Minute)

		w.mu.Lock()
		defer w.mu.Unlock()
		for n, began := range w.began["lot"] {
			// Six requests are ahead, and the timers between them. One more may pass while the next batch is collected.
			if delay := began.Sub(first) - time.Duration(n)*time.Second; delay > 35*time.Second || len(w.began["lot"]) != timers {
				t.Fatalf("timer %d of %d was %s late", n, len(w.began["lot"]), delay)
			}
		}
	})
}
