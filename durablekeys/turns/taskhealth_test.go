package turns_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// provider is what a task calls.
type provider func(ctx context.Context) error

func respondsAfter(d time.Duration) provider {
	return func(ctx context.Context) error {
		async.Sleep(ctx, d)
		return ctx.Err()
	}
}

func failsAfter(d time.Duration) provider {
	return func(ctx context.Context) error {
		async.Sleep(ctx, d)
		if d >= durablekeys.DefaultTaskTimeout {
			return fsm.Errorf(durablekeys.TimedOut, "", "", "no reply")
		}
		return fsm.Errorf(durablekeys.BadReply, "", "", "the provider has refused")
	}
}

// withProviders gives all keys one leader, and has each task call the provider of its key.
func withProviders(t *testing.T, providerOf func(key string) provider, test func(*testing.T, *world)) {
	withWorld(t, func(t *testing.T, w *world) {
		w.Reshard(data, fsm.Layout{Shards: 1})
		pass(10 * time.Second)
		w.beforeRuns(func(ctx context.Context, run turn) error {
			if !isTask(run) {
				return nil
			}
			return providerOf(run.Key)(ctx)
		})
		test(t, w)
	})
}

func TestAProvidersOutageIsNoDemand(t *testing.T) {
	for name, broken := range map[string]provider{
		"it hangs":          failsAfter(durablekeys.DefaultTaskTimeout),
		"it refuses slowly": failsAfter(5 * time.Second),
	} {
		t.Run(name, func(t *testing.T) {
			var isDown atomic.Bool
			providerOf := func(string) provider {
				if isDown.Load() {
					return broken
				}
				return respondsAfter(0)
			}
			withProviders(t, providerOf, func(t *testing.T, w *world) {
				wasLate := false
				for step := -30; step < 100; step++ {
					isDown.Store(step >= 0)
					w.post(fmt.Sprint("orders", (step+30)%10), start(1, `{}`))
					pass(2 * time.Second)

					r := w.reportOf(durablekeys.KindTask)
					if r.Demand > 0 || (r.Late > 0 && !r.IsStalled) {
						t.Fatalf("%d s into the outage, the report is %+v", 2*step, r)
					}
					wasLate = wasLate || r.Late >= durablekeys.LateAfter
				}
				if !wasLate {
					t.Error("no task has waited")
				}
			})
		})
	}
}

func TestHealthyTasksAreDemandBesideADeadWebhook(t *testing.T) {
	providerOf := func(key string) provider {
		if key == "dead" {
			return failsAfter(time.Second)
		}
		return respondsAfter(time.Second)
	}
	withProviders(t, providerOf, func(t *testing.T, w *world) {
		w.post("dead", start(1, `{"attempts": 1440}`))
		pass(30 * time.Second)
		if r := w.reportOf(durablekeys.KindTask); r.Failing != 1 || r.Retrying != 1 || r.FailingKeys != 1 {
			t.Errorf("with the webhook alone, the report is %+v", r)
		}

		w.post("a", start(20, `{}`))
		w.post("b", start(20, `{}`))
		pass(10 * time.Second)
		if r := w.reportOf(durablekeys.KindTask); r.Demand == 0 || r.IsStalled || r.HealthyKeys != 2 {
			t.Errorf("with a healthy backlog, the report is %+v", r)
		}

		pass(20 * time.Second)
		w.post("dead", start(30, `{"attempts": 1440}`))
		w.post("a", start(1, `{}`))
		pass(10 * time.Second)
		if r := w.reportOf(durablekeys.KindTask); r.Demand != 0 || r.IsStalled || r.Late == 0 {
			t.Errorf("with the webhook's backlog, the report is %+v", r)
		}

		pass(time.Minute)
		if r := w.reportOf(durablekeys.KindTask); r.Jobs <= r.Running || r.Late != 0 || r.Demand != 0 {
			t.Errorf("with only retries waiting, the report is %+v", r)
		}
	})
}

func TestSlowTasksAreDemandOnceTheyOutlastTheDefaultTimeout(t *testing.T) {
	withProviders(t, func(string) provider { return respondsAfter(5 * time.Minute) }, func(t *testing.T, w *world) {
		for _, key := range numbers(4) {
			w.post(key, start(1, `{"timeout": 600}`))
		}
		pass(75 * time.Second)
		if r := w.reportOf(durablekeys.KindTask); r.Demand != 2 || r.IsStalled {
			t.Errorf("the report is %+v", r)
		}
	})
}

func TestSlowTasksAreDemandAfterFailuresThatSayNothingOfTheirProvider(t *testing.T) {
	for name, k := range map[string]struct {
		err error
		// earlier is a task that fails an hour before. Without it, the first run of each slow task fails.
		earlier string
	}{
		"an hour ago":      {fsm.Errorf(durablekeys.BadReply, "", "", "the provider has refused"), `{"attempts": 1}`},
		"without an owner": {fsm.Errorf(fsm.Internal, "", "", "no owner has got the task"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			var isFailing atomic.Bool
			providerOf := func(string) provider {
				if isFailing.Load() {
					return func(context.Context) error { return k.err }
				}
				return respondsAfter(5 * time.Minute)
			}
			withProviders(t, providerOf, func(t *testing.T, w *world) {
				isFailing.Store(true)
				if k.earlier != "" {
					w.post("dead", start(1, k.earlier))
					pass(time.Second)
					w.skip(time.Hour)
					isFailing.Store(false)
				}

				w.post("a", start(4, `{"timeout": 600}`))
				pass(time.Second)
				isFailing.Store(false)
				pass(80 * time.Second)
				if r := w.reportOf(durablekeys.KindTask); r.Demand != 2 || r.IsStalled {
					t.Errorf("the report is %+v", r)
				}
			})
		})
	}
}

func TestAnInheritedWaitDoesNotProveTasksSlow(t *testing.T) {
	withProviders(t, func(string) provider { return failsAfter(durablekeys.DefaultTaskTimeout) }, func(t *testing.T, w *world) {
		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = true })
		w.post("a", start(4, `{}`))
		w.skip(time.Hour)
		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = false })
		pass(30 * time.Second)
		if r := w.reportOf(durablekeys.KindTask); r.Late < time.Hour || r.Demand != 0 || !r.IsStalled {
			t.Errorf("the report is %+v", r)
		}
	})
}

func TestTasksThatGiveUpAreCountedForAnHour(t *testing.T) {
	providerOf := func(key string) provider {
		if strings.HasPrefix(key, "dead") {
			return failsAfter(0)
		}
		return respondsAfter(0)
	}
	withProviders(t, providerOf, func(t *testing.T, w *world) {
		w.post("dead", start(3, `{"attempts": 4}`))
		w.post("declined", start(1, `{"body": {"reply": {"error": "no such card"}}}`))
		pass(time.Minute)
		w.wantNoTasks()
		if r := w.reportOf(durablekeys.KindTask); r.GaveUp != 3 || r.GaveUpLately != 3 || r.Failing != 0 {
			t.Errorf("the report is %+v", r)
		}

		w.skip(durablekeys.GaveUpWindow)
		if r := w.reportOf(durablekeys.KindTask); r.GaveUp != 3 || r.GaveUpLately != 0 {
			t.Errorf("an hour later, the report is %+v", r)
		}
	})
}
