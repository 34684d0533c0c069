package turns_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// taskEntries are the letters of all entries of tasks.
const taskEntries = "jgnqs"

// taskBody tells the program what to do in a task, and in its result.
type taskBody struct {
	// Until makes the task a timer, which no test's hook delays.
	Until time.Time
	// Reply is that to the task, and Then has further members for the reply to its result.
	Reply json.RawMessage
	Then  map[string]any
}

func bodyOf(t turn) (b taskBody) {
	_ = json.Unmarshal(t.Body, &b)
	return b
}

func replyToTask(t turn) []byte {
	if reply := bodyOf(t).Reply; reply != nil {
		return reply
	}
	return []byte(`{"result": "paid"}`)
}

// start returns the body of a request whose turn starts a task so many times.
func start(count int, task string) string {
	return `{"tasks": [` + strings.Join(slices.Repeat([]string{task}, count), ",") + `]}`
}

func isTask(t turn) bool { return t.Kind == durablekeys.KindTask }

func (w *world) setTaskConcurrency(n int) {
	g, _ := w.State().Groups.Get(group)
	service, route := *g.Service, *g.Service.RouteByShard
	route.TaskConcurrency, service.RouteByShard = n, &route
	w.Must(fsm.PutGroup{Group: fsm.Group{Name: group, Template: "web", MaxSize: g.MaxSize, Desired: g.Desired, Service: &service}})
}

func (w *world) wantResults(key string, want ...string) {
	w.t.Helper()
	if got := w.state(key).Results; !slices.Equal(got, want) {
		w.t.Fatalf("%s has got the results %.300q, want %.300q", key, got, want)
	}
}

func (w *world) wantTaskRuns(key string, want int) {
	w.t.Helper()
	if got := len(w.runsOf(key, durablekeys.KindTask)); got != want {
		w.t.Fatalf("the tasks of %s have had %d runs, want %d", key, got, want)
	}
}

func (w *world) wantNoTasks() {
	w.t.Helper()
	if left := w.stored(taskEntries); left > 0 {
		w.t.Fatalf("%d entries of tasks are left", left)
	}
}

func (w *world) tasksOf(key string) []durablekeys.WaitingTask {
	w.t.Helper()
	k, _ := w.State().DurableData(group)
	var all []durablekeys.WaitingTask
	for cursor, isFirst := "", true; isFirst || cursor != ""; isFirst = false {
		page, next, err := repairerOf(w.Nodes()[w.follower(key)]).Tasks(w.t.Context(), k, key, cursor, 2)
		if err != nil {
			w.t.Fatal(err)
		}
		all, cursor = append(all, page...), next
	}
	return all
}

func TestEachEndingOfATaskGivesOneResult(t *testing.T) {
	const failed = "its last attempt has failed: "
	const bad = failed + "the program's reply is not valid: "
	cases := []struct {
		reply, want string
		runs        int
	}{
		{`{"result": {"id": 7}}`, `{"id":7}`, 1},
		{`{"result": []}`, `[]`, 1},
		{`{"result": false}`, `false`, 1},
		{`{"result": 0, "error": "", "values": null, "status": 0}`, `0`, 1},
		{`{"result": "", "error": "no such card"}`, "no such card", 1},
		{`{"status": 503, "result": 1}`, failed + "status 503", 3},
		{`{"result": null}`, bad + "the reply to a task needs a result other than null, or an error", 3},
		{`{"result": 1, "values": {"a": 1}}`, bad + "a task cannot read or change its key; reply with result, and do that in the turn of the kind result", 3},
	}
	withWorld(t, func(t *testing.T, w *world) {
		for n, c := range cases {
			w.want(w.post(fmt.Sprint(n), start(1, `{"name": "charge", "attempts": 3, "body": {"reply": `+c.reply+`}}`)), "200 1")
		}
		pass(time.Minute)

		for n, c := range cases {
			key := fmt.Sprint(n)
			w.wantResults(key, c.want)
			w.wantTaskRuns(key, c.runs)

			result := w.runsOf(key, durablekeys.KindResult)[0]
			for at, run := range w.runsOf(key, durablekeys.KindTask) {
				if run.ID != result.Task || run.ID == result.ID || run.Attempt != at+1 || run.Name != "charge" || result.Name != "charge" {
					t.Errorf("run %d is %+v, and its result %+v", at, run, result)
				}
			}
		}
		w.wantNoTasks()
	})
}

func TestATaskDoesNotBeginBeforeItsCommit(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.post("a", "")
		w.delayCalls(w.leader("a"), 400*time.Millisecond)
		done := make(chan string)
		go func() { done <- w.ask(w.leader("a"), "POST", "a", start(1, `{}`)) }()

		pass(300 * time.Millisecond)
		w.wantTaskRuns("a", 0)
		<-done
		pass(10 * time.Second)
		w.wantResults("a", `"paid"`)
	})
}

func TestTasksRunSideBySideWithoutTheirKey(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.Reshard(data, fsm.Layout{Shards: 1})
		pass(10 * time.Second)
		release := w.holdRuns(isTask)
		w.post("a", start(5, `{}`))
		pass(5 * time.Second)

		w.want(w.post("a", `{"alarm": 0}`), "200 2")
		pass(time.Second)
		w.wantTaskRuns("a", durablekeys.DefaultTaskConcurrency)
		if r := w.reportOf(durablekeys.KindTask); w.state("a").Alarms != 1 || r.Running != 2 || r.Late == 0 || len(w.tasksOf("a")) != 5 {
			t.Errorf("the state is %+v, and the report %+v", w.state("a"), r)
		}

		release()
		pass(time.Second)
		w.wantCommitted("a", 6)
	})
}

func TestTimersRingBesideAThousandRunningTasks(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, keys := range []int{1, 1000} {
		t.Run(fmt.Sprint(keys, " keys"), func(t *testing.T) {
			withKind(t, durablekeys.KindMessage, func(t *testing.T, w *trial) {
				w.setTaskConcurrency(1100)
				w.takes(func(run turn) time.Duration { return only(29*time.Second, isTask)(run) })
				for _, key := range numbers(keys) {
					w.want(w.post(key, start(1000/keys, `{}`)), "200 1")
				}

				due := w.schedule(time.Second, numbers(50)...)
				pass(4 * time.Second)
				w.wantWithin(2*time.Second, due, numbers(50)...)
				if r := w.reportOf(durablekeys.KindTask); r.Running != 1000 {
					t.Errorf("the report is %+v", r)
				}
			})
		})
	}
}

func TestACancellationWinsOnlyOverARunningTask(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.post("a", start(1, `{"name": "x"}`))
		pass(time.Second)
		release := w.holdRuns(isTask)
		w.post("a", start(1, `{"name": "x"}`))
		pass(time.Second)

		w.post("a", `{"cancel": ["x", "x", "unknown"], "tasks": [{"name": "x", "body": {"reply": {"result": "new"}}}]}`)
		pass(time.Second)
		w.wantResults("a", `"paid"`, "cancelled")

		release()
		pass(time.Minute)
		w.wantResults("a", `"paid"`, "cancelled", `"new"`)
		w.wantNoTasks()
	})
}

func TestARepeatedFailureUsesOneAttempt(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		release := w.holdRuns(isTask)
		w.post("a", start(1, `{"attempts": 4, "body": {"reply": {"status": 500}}}`))
		losses := make(chan bool, 5)
		w.loseAnswers(func(string) bool {
			select {
			case losses <- true:
				return true
			default:
				return false
			}
		})

		release()
		pass(time.Minute)
		w.wantTaskRuns("a", 4)
		w.wantResults("a", "its last attempt has failed: status 500")
	})
}

func TestARunThatNoOwnerHasGotIsNoAttempt(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.beforeRuns(func(_ context.Context, run turn) error {
			if isTask(run) && len(w.runsOf("a", run.Kind)) < 4 {
				return fsm.Errorf(fsm.Unavailable, "", "", "the key has no owner")
			}
			return nil
		})
		w.post("a", start(1, `{"attempts": 1}`))
		pass(time.Minute)
		w.wantResults("a", `"paid"`)
	})
}

func TestRunsOutlastAReshardAndItsNewLeaders(t *testing.T) {
	tier.Require(t, tier.CI)
	withWorld(t, func(t *testing.T, w *world) {
		w.setTaskConcurrency(300)
		release := w.holdRuns(isTask)
		leaders := map[string]string{}
		for _, key := range numbers(100) {
			w.post(key, start(1, `{"attempts": 1}`))
			leaders[key] = w.leader(key)
		}

		w.Reshard(data, fsm.Layout{Shards: 1})
		pass(3 * time.Minute)
		if !slices.ContainsFunc(numbers(100), func(key string) bool { return leaders[key] != w.leader(key) }) {
			t.Fatal("no key has a new leader")
		}

		release()
		pass(5 * time.Second)
		for _, key := range numbers(100) {
			w.wantTaskRuns(key, 1)
			w.wantResults(key, `"paid"`)
		}
		w.wantNoTasks()
	})
}

func TestALostRunBeginsAgainAndIsNoAttempt(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		release := w.holdRuns(isTask)
		w.post("a", start(1, `{"attempts": 1, "timeout": 86400}`))
		pass(time.Second)

		w.kill(w.leader("a"))
		pass(time.Minute)
		release()
		pass(time.Second)
		w.wantResults("a", `"paid"`)
		if runs := w.runsOf("a", durablekeys.KindTask); len(runs) != 2 || runs[0].ID != runs[1].ID || runs[1].Attempt != 1 {
			t.Errorf("the runs are %+v", runs)
		}
	})
}

func TestAVersionWithoutTasksStartsAndGetsNone(t *testing.T) {
	tier.Require(t, tier.CI)
	withWorld(t, func(t *testing.T, w *world) {
		w.pause("a")
		w.post("a", `{"tasks": [{"attempts": 1}, {"name": "x"}]}`)
		w.post("a", `{"cancel": ["x"]}`)

		w.lacksTasks.Store(true)
		w.resume("a")
		w.want(w.post("b", start(1, `{}`)), string(durablekeys.BadReply))
		pass(10 * time.Minute)
		w.wantResults("a")
		for _, kind := range []string{durablekeys.KindTask, durablekeys.KindResult} {
			if r := w.reportOf(kind); r.Failing != 1 || r.Failed != 0 || r.Examples[0].Status != durablekeys.StatusNoTasks {
				t.Errorf("the report on %ss is %+v", kind, r)
			}
		}

		w.lacksTasks.Store(false)
		pass(time.Minute + time.Second) // no state shows this change
		w.wantCommitted("a", 2)
		w.wantTaskRuns("a", 1)
	})
}

func TestAKeyAtItsLimitReplacesAResultWithATask(t *testing.T) {
	tier.Require(t, tier.CI)
	withWorld(t, func(_ *testing.T, w *world) {
		key := strings.Repeat("k", 1000)
		w.pause(key)
		w.want(w.post(key, start(300, `{}`)), string(fsm.Exhausted))

		longest := fmt.Sprintf("%q", strings.Repeat("n", durablekeys.MaxTaskName))
		w.want(w.post(key, start(290, `{"name": `+longest+`, "body": {"then": {"tasks": [{}]}}}`)), "200 1")
		w.want(w.post(key, `{"cancel": [`+longest+`]}`), "200 2")

		w.resume(key)
		pass(time.Minute)
		w.wantCommitted(key, 2*290)
		w.wantNoTasks()
	})
}

// No store has admitted a result, so turns that keep theirs must not pass a quota for ever.
func TestAFullStoreKeepsResultsOnlyUpToItsSecondLimit(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, then := range map[string]string{"the last turn": `[]`, "an exchange": `[{}]`} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				w.Reshard(data, fsm.Layout{Shards: 1})
				pass(10 * time.Second)
				w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB, k.AlarmsPaused = 1, true })
				for _, key := range numbers(100) {
					w.post("order"+key, start(1, `{}`))
				}
				w.fillWith(func(string) string { return fmt.Sprintf(`{"values": {"filler": %q}}`, strings.Repeat("x", 20_000)) })

				const size, waiting = 5000, 256 << 10
				var results atomic.Int64
				w.useProgram(senderFunc(func(run *durablekeys.Run) string {
					run.Handles = []string{fsm.HandlesTasks}
					if run.Kind == durablekeys.KindResult {
						return fmt.Sprintf(`{"values": {"requests": %q}, "tasks": %s}`, strings.Repeat("x", size-10), then)
					}

					pass(time.Second)
					results.Add(1)
					return fmt.Sprintf(`{"result": %q}`, strings.Repeat("x", size))
				}))
				w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = false })
				pass(time.Minute)

				if got := results.Load() * size; got-waiting < mib/20 || got-waiting > mib/5 {
					t.Errorf("the full store has taken %d bytes of results, want about a tenth of its quota and those that may wait", got)
				}
			})
		})
	}
}

func TestAStoreFarPastItsQuotaDrainsItsTasks(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = true })
		for _, key := range numbers(40) {
			w.want(w.post(key, start(1, fmt.Sprintf(`{"body": %q}`, strings.Repeat("x", 50_000)))), "200 1")
		}
		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 1 })
		pass(10 * time.Second)
		w.want(w.post("a", ""), string(fsm.OutOfMemory))

		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = false })
		pass(time.Minute)
		w.wantNoTasks()
	})
}

func TestARunFreesItsSlotOnceItsDataIsGone(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		release := w.holdRuns(isTask)
		w.post("a", start(1, `{}`))
		pass(time.Second)

		w.Must(fsm.DeleteGroup{Group: group})
		w.Must(fsm.DeleteKeyspace{Keyspace: data, Force: true})
		release()
		pass(5 * time.Second)
		if r := w.reportOf(durablekeys.KindTask); r.Running > 0 {
			t.Errorf("the report is %+v", r)
		}
	})
}

func TestAnOperatorRetriesCancelsAndDiscardsTasks(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("a", start(3, `{"attempts": 100, "body": {"reply": {"status": 500}}}`))
		pass(5 * time.Minute)
		tasks, runs := w.tasksOf("a"), len(w.runsOf("a", durablekeys.KindTask))
		if len(tasks) != 3 || tasks[0].Used < 5 || tasks[0].LastError != "status 500" {
			t.Fatalf("the tasks are %+v", tasks)
		}

		k, _ := w.State().DurableData(group)
		deletion := []durablekeys.Repair{{Key: "a", Action: durablekeys.Delete, ID: "delete"}}
		if r := repairerOf(w.Nodes()["n1"]).Repair(t.Context(), k, deletion); fsm.KindOf(r[0].Err) != fsm.Conflict {
			t.Fatalf("the deletion has ended with %+v", r)
		}

		w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.RetryTasks})
		pass(100 * time.Millisecond)
		w.wantTaskRuns("a", runs+3)

		w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.CancelTasks, Message: tasks[1].ID})
		pass(time.Second)
		w.wantResults("a", "cancelled")

		// The second result is discarded during its turn.
		w.beforeRuns(func(ctx context.Context, run turn) error {
			async.Sleep(ctx, only(5*time.Second, func(run turn) bool { return run.Kind == durablekeys.KindResult })(run))
			return nil
		})
		w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.CancelTasks, Message: tasks[0].ID})
		pass(time.Second)
		w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.DiscardTasks})
		pass(time.Minute)
		w.wantResults("a", "cancelled")
		w.wantNoTasks()
	})
}

func TestALostConnectionIsAnAttemptUnlessItsOwnerWasStopped(t *testing.T) {
	for instance, want := range map[string]string{"i1": "its last attempt has failed: lost", "stopped": `"paid"`} {
		withWorld(t, func(_ *testing.T, w *world) {
			w.beforeRuns(func(_ context.Context, run turn) error {
				if isTask(run) && len(w.runsOf("a", run.Kind)) == 1 {
					return &durablekeys.LostError{Instance: instance, Err: fsm.Errorf(durablekeys.OwnerLost, "", "", "lost")}
				}
				return nil
			})
			w.post("a", start(1, `{"attempts": 1}`))
			pass(time.Minute)
			w.wantResults("a", want)
		})
	}
}

func TestAVersionOnTrialCannotUseUpTheLastAttempt(t *testing.T) {
	tier.Require(t, tier.CI)
	withWorld(t, func(t *testing.T, w *world) {
		endRollout := func() {
			w.Must(fsm.AdvanceRollout{Group: group, Revision: fsm.AnyRevision, Term: fsmtest.Term, State: fsm.RolloutSucceeded})
		}
		endRollout()

		g, _ := w.State().Groups.Get(group)
		w.Must(fsm.PutTemplate{Template: fsm.Template{Name: "bad", Driver: "process", Command: "/bad", Turns: true, Handles: []string{fsm.HandlesTasks}}})
		w.Must(fsm.PutGroup{Group: fsm.Group{Name: group, Template: "bad", MaxSize: 2, Desired: 1, Service: g.Service}})
		w.Run(group, "i2", "worker", "127.0.0.1:2", fsm.Healthy)
		w.Must(fsm.StopInstances{Instances: []string{"i1"}, Cause: "a test"})
		w.Report("i1", fsm.Stopped, "")
		pass(2 * time.Minute)

		w.want(w.post("a", start(1, `{"attempts": 2, "body": {"reply": {"status": 500}}}`)), "200 1")
		pass(time.Minute)
		if tasks := w.tasksOf("a"); len(tasks) != 1 || tasks[0].Used != 1 || tasks[0].Failures < 4 {
			t.Fatalf("the tasks are %+v", tasks)
		}

		endRollout()
		pass(2 * time.Minute)
		w.wantResults("a", "its last attempt has failed: status 500")

		// Nor can it while a later rollback replaces it.
		w.Must(fsm.RollBackGroup{Group: group})
		w.want(w.post("b", start(1, `{"attempts": 1, "body": {"reply": {"status": 500}}}`)), "200 1")
		pass(time.Minute)
		w.wantResults("b")
	})
}

// The first run's node is cut off but not down. It then reports the failure of the last attempt, while the second run goes on.
func TestASilentNodesRunIsTakenOverAndItsLateFailureIgnored(t *testing.T) {
	tier.Require(t, tier.CI)
	withWorld(t, func(t *testing.T, w *world) {
		w.beforeRuns(func(ctx context.Context, run turn) error {
			if !isTask(run) {
				return nil
			}
			isFirst := len(w.runsOf("a", run.Kind)) == 1
			if async.Sleep(ctx, 3*time.Minute); isFirst {
				return fsm.Errorf(durablekeys.TimedOut, "", "", "no reply")
			}
			return nil
		})
		w.post("a", start(1, `{"attempts": 1, "timeout": 86400}`))
		pass(time.Second)

		old := w.Nodes()[w.leader("a")]
		old.Cut.Store(w.State())
		pass(25 * time.Second)
		w.wantTaskRuns("a", 1)
		pass(time.Minute)
		w.wantTaskRuns("a", 2)

		old.Cut.Store(nil)
		pass(5 * time.Minute)
		w.wantTaskRuns("a", 2)
		w.wantResults("a", `"paid"`)
	})
}

// The task's outcome and its result share one commit.
func TestACheckoutTakesAtMostFourTimesAPlainTurn(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("a", "")
		w.delayCalls(w.leader("a"), 10*time.Millisecond)
		pass(time.Second)

		began := time.Now()
		w.ask(w.leader("a"), "POST", "a", "")
		plain := time.Since(began)

		pass(time.Second)
		began = time.Now()
		w.ask(w.leader("a"), "POST", "a", start(1, `{}`))
		for w.reportOf(durablekeys.KindResult).Delivered == 0 && time.Since(began) < time.Second {
			pass(100 * time.Microsecond)
		}

		checkout := time.Since(began)
		if t.Logf("a plain turn takes %s, and a checkout %s", plain, checkout); checkout > 4*plain {
			t.Fail()
		}
	})
}

// handlesOf returns what the program of a key handles.
func (w *world) handlesOf(key string) []string {
	if owner := entries.OwnerOf(w.State(), group, key); owner != nil && !w.lacksTasks.Load() {
		return strings.Fields(owner.Handles)
	}
	return nil
}

func TestATaskIsReportedBeforeItsDefaultAttemptsAreUsedUp(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("a", start(1, `{"body": {"Reply": {}}}`))
		w.Until("the third failure", func() bool { return w.reportOf(durablekeys.KindTask).Failed >= 3 })
		if r := w.reportOf(durablekeys.KindTask); r.Failing != 1 {
			t.Errorf("the report is %+v", r)
		}
	})
}
