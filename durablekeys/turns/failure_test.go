package turns_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// These tests take every kind through the rule for failures (ADR 150).

const poison = "poison"

// retries has the repair that makes parked work of a kind due.
var retries = map[string]durablekeys.Action{
	durablekeys.KindAlarm:   durablekeys.RingAlarm,
	durablekeys.KindMessage: durablekeys.RetryMessages,
	durablekeys.KindTask:    durablekeys.RetryTasks,
	durablekeys.KindResult:  durablekeys.RetryTasks,
	durablekeys.KindClose:   durablekeys.RetryClosings,
}

func errLost(instance string) error {
	return &durablekeys.LostError{Instance: instance, Err: fsm.Errorf(durablekeys.OwnerLost, "", "", "lost")}
}

// An ending is what happens to an instance.
type ending func(w *world, instance string)

func exits(w *world, instance string) { w.Report(instance, fsm.Failed, "") }

func isStopped(w *world, instance string) {
	w.Must(fsm.StopInstances{Instances: []string{instance}, Cause: "a test"})
	w.Report(instance, fsm.Stopping, "")
	time.AfterFunc(time.Second, func() { w.Report(instance, fsm.Stopped, "") })
}

func hangsAndIsReplaced(w *world, instance string) {
	w.Report(instance, fsm.Running, fsm.Unhealthy)
	isStopped(w, instance)
}

// fragileOwner stands for the proxy and the program. The work of the key poison ends its owner after five seconds, and the next
// owner is up five seconds later. Other keys' work takes othersTake.
type fragileOwner struct {
	*world
	end ending
	// ofPoison and ofOthers are the kinds that behave so. isFixed makes the poison harmless.
	ofPoison, ofOthers string
	othersTake         time.Duration
	isFixed            atomic.Bool
	endings            atomic.Int64
}

func (w *world) useFragileOwner(end ending, ofPoison, ofOthers string) *fragileOwner {
	o := &fragileOwner{world: w, end: end, ofPoison: ofPoison, ofOthers: ofOthers, othersTake: 20 * time.Second}
	w.useProgram(o)
	return o
}

func (o *fragileOwner) isUp(i *fsm.Instance) bool {
	if i == nil {
		return false
	}
	now, exists := o.State().Instances.Get(i.ID)
	return exists && now.State == fsm.Running
}

// replace ends an owner, and starts the next one.
func (o *fragileOwner) replace(instance string, end ending) {
	end(o.world, instance)
	next := fmt.Sprint("i", 1+o.endings.Add(1))
	time.AfterFunc(5*time.Second, func() { o.Run(group, next, "worker", "127.0.0.1:1", fsm.Healthy) })
}

// SendTurn implements [durablekeys.TurnSender].
func (o *fragileOwner) SendTurn(ctx context.Context, run *durablekeys.Run) error {
	isPoison := run.Key == poison && run.Kind == o.ofPoison && !o.isFixed.Load()
	if isSlow := run.Key != poison && run.Kind == o.ofOthers; !isPoison && !isSlow {
		return o.runUsual(ctx, run)
	}

	owner := entries.OwnerOf(o.State(), group, run.Key)
	for !o.isUp(owner) {
		if !async.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
		owner = entries.OwnerOf(o.State(), group, run.Key)
	}
	if !run.Delivery.MayReach(owner.ID) {
		return fsm.Errorf(durablekeys.NotLeader, "", "", "the key has another owner")
	}

	for began := time.Now(); o.isUp(owner); {
		switch took := time.Since(began); {
		case isPoison && took >= 5*time.Second:
			o.replace(owner.ID, o.end)
		case took >= o.othersTake:
			return o.runUsual(ctx, run)
		case !async.Sleep(ctx, time.Second):
			return ctx.Err()
		}
	}
	return errLost(owner.ID)
}

func (o *fragileOwner) wantEndings(want int) {
	o.t.Helper()
	if got := o.endings.Load(); got != int64(want) {
		o.t.Fatalf("%d owners have ended, want %d", got, want)
	}
}

func TestWhatKeepsCrashingItsOwnersIsParked(t *testing.T) {
	for name, c := range map[string]struct {
		end      ending
		kindInCI string
	}{"an exit": {exits, durablekeys.KindAlarm}, "a hang": {hangsAndIsReplaced, durablekeys.KindTask}} {
		t.Run(name, func(t *testing.T) {
			forKindsInCI(t, []string{c.kindInCI}, func(t *testing.T, w *trial) {
				o := w.useFragileOwner(c.end, w.kind, w.kind)
				w.schedule(time.Second, poison, "bystander")
				pass(4 * time.Minute)
				o.wantEndings(durablekeys.MaxCrashes)
				w.wantDone("bystander")
				if r := w.reportOf(w.kind); r.Parked != 1 {
					t.Errorf("the nodes report %+v", r)
				}

				w.repair(durablekeys.Repair{Key: poison, Action: retries[w.kind]})
				pass(6 * time.Minute)
				o.wantEndings(2 * durablekeys.MaxCrashes)

				o.isFixed.Store(true)
				w.Must(fsm.RestartGroup{Group: group})
				o.replace(entries.OwnerOf(w.State(), group, poison).ID, exits)
				pass(2 * time.Minute)
				w.wantDone(poison)
				if r := w.reportOf(w.kind); r.Parked > 0 {
					t.Errorf("under the next release, the nodes report %+v", r)
				}
			})
		})
	}
}

// wantDone checks that a key's one piece of work has taken effect. A task must have succeeded.
func (w *trial) wantDone(key string) {
	w.t.Helper()
	w.wantCommitted(key, 1)
	if w.kind == durablekeys.KindTask {
		w.wantResults(key, `"paid"`)
	}
}

func TestATaskAndATurnAreNotParkedForEachOther(t *testing.T) {
	tier.Require(t, tier.CI)
	for ofPoison, ofOthers := range map[string]string{durablekeys.KindTask: durablekeys.KindAlarm, durablekeys.KindAlarm: durablekeys.KindTask} {
		withKind(t, ofPoison, func(_ *testing.T, w *trial) {
			o := w.useFragileOwner(exits, ofPoison, ofOthers)
			w.schedule(time.Second, poison)
			w.kind = ofOthers
			w.schedule(time.Second, "bystander")
			pass(4 * time.Minute)
			o.wantEndings(durablekeys.MaxCrashes)
			w.wantDone("bystander")
		})
	}
}

func TestASuspectTurnWaitsAMinuteForASuspectTask(t *testing.T) {
	withKind(t, durablekeys.KindAlarm, func(_ *testing.T, w *trial) {
		var isAlarmRefused atomic.Bool
		isAlarmRefused.Store(true)
		w.beforeRuns(func(ctx context.Context, run turn) error {
			switch {
			case run.Kind == durablekeys.KindRequest:
			case len(w.runsOf(run.Key, run.Kind)) == 1:
				pass(2 * time.Second)
				return errLost("i1")
			case isTask(run):
				async.Sleep(ctx, time.Hour)
			case isAlarmRefused.Load():
				return fsm.Errorf(fsm.Unavailable, "", "", "the key has no owner")
			}
			return nil
		})
		w.post("a", start(1, `{"timeout": 86400}`))
		w.schedule(0, "b")
		pass(time.Second)
		exits(w.world, "i1")
		w.Run(group, "i2", "worker", "127.0.0.1:1", fsm.Healthy)

		pass(10 * time.Second)
		w.wantTaskRuns("a", 2)
		isAlarmRefused.Store(false)
		pass(40 * time.Second)
		w.wantCommitted("b", 0)
		pass(30 * time.Second)
		w.wantCommitted("b", 1)
	})
}

func TestHealthyTasksWithOneAttemptSucceedBesideOneThatCrashes(t *testing.T) {
	tier.Require(t, tier.CI)
	healthy := tier.Pick(10, 10, 100)
	for _, concurrency := range []int{0, 64} {
		withKind(t, durablekeys.KindTask, func(_ *testing.T, w *trial) {
			w.setTaskConcurrency(concurrency)
			o := w.useFragileOwner(exits, w.kind, w.kind)
			w.post(poison, start(1, `{"attempts": 1}`))
			for _, key := range numbers(healthy) {
				w.post(key, start(1, `{"attempts": 1}`))
			}

			for n := 0; n < 60 && (o.endings.Load() < durablekeys.MaxCrashes || w.reportOf(durablekeys.KindResult).Delivered < uint64(healthy)); n++ {
				pass(time.Minute)
			}
			o.wantEndings(durablekeys.MaxCrashes)
			for _, key := range numbers(healthy) {
				w.wantDone(key)
			}
		})
	}
}

func TestAResultInheritsNoCrashes(t *testing.T) {
	withKind(t, durablekeys.KindTask, func(t *testing.T, w *trial) {
		w.useFragileOwner(exits, w.kind, "")
		w.post(poison, start(1, `{"name": "x"}`))
		pass(2 * time.Minute)
		if tasks := w.tasksOf(poison); len(tasks) != 1 || tasks[0].Used != 0 || tasks[0].LastError != durablekeys.DescribeFailure(durablekeys.StatusParked) {
			t.Fatalf("the tasks are %+v", tasks)
		}

		w.post(poison, `{"cancel": ["x"]}`)
		pass(time.Second)
		w.wantResults(poison, "cancelled")
	})
}

func TestStoppingHealthyOwnersParksNothingAndUsesNoAttempt(t *testing.T) {
	tier.Require(t, tier.CI)
	forEachKind(t, func(_ *testing.T, w *trial) {
		o := w.useFragileOwner(isStopped, w.kind, "")
		if w.kind == durablekeys.KindTask {
			w.post(poison, start(1, `{"attempts": 1}`))
		} else {
			w.schedule(time.Second, poison)
		}
		for n := 0; n < 300 && o.endings.Load() <= durablekeys.MaxCrashes; n++ {
			pass(time.Second)
		}

		o.isFixed.Store(true)
		pass(time.Minute)
		w.wantDone(poison)
	})
}

func TestACrashThatIsReportedLateCostsNoAttempt(t *testing.T) {
	for name, c := range map[string]struct {
		attempts    int
		lacksLeader bool
	}{"the last attempt": {1, false}, "an election": {2, true}} {
		t.Run(name, func(t *testing.T) {
			withKind(t, durablekeys.KindTask, func(_ *testing.T, w *trial) {
				w.setTaskConcurrency(1)
				w.beforeRuns(func(_ context.Context, run turn) error {
					switch runs := len(w.runsOf("a", durablekeys.KindTask)); {
					case !isTask(run) || run.Key != "a" || runs > c.attempts:
						return nil
					case runs == 1:
						return errLost("i1")
					}
					return fsm.Errorf(durablekeys.BadReply, "", "", "refused")
				})
				w.lacksLeader.Store(c.lacksLeader)
				w.post("a", start(1, fmt.Sprintf(`{"attempts": %d}`, c.attempts)))
				pass(time.Second)
				w.post("b", start(1, `{}`))
				pass(9 * time.Second)
				w.wantDone("b") // the wait for the report takes no slot

				exits(w.world, "i1")
				w.Run(group, "i2", "worker", "127.0.0.1:1", fsm.Healthy)
				pass(30 * time.Second)
				w.wantDone("a")
			})
		})
	}
}

// taskFirst refuses alarms while its one task neither runs nor has succeeded. So the task is beside each crash that it can be.
type taskFirst struct {
	*fragileOwner
	acceptsAlarms atomic.Bool
}

// SendTurn implements [durablekeys.TurnSender].
func (p *taskFirst) SendTurn(ctx context.Context, run *durablekeys.Run) error {
	if run.Kind == durablekeys.KindAlarm && !p.acceptsAlarms.Load() {
		return fsm.Errorf(fsm.Unavailable, "", "", "the key has no owner")
	}
	if run.Kind != durablekeys.KindTask {
		return p.fragileOwner.SendTurn(ctx, run)
	}

	hasBegun := time.AfterFunc(10*time.Second, func() { p.acceptsAlarms.Store(true) }) // it may first wait for an owner
	defer hasBegun.Stop()

	err := p.fragileOwner.SendTurn(ctx, run)
	p.acceptsAlarms.Store(err == nil)
	return err
}

func TestALongTaskIsNotParkedForAnAlarmThatCrashes(t *testing.T) {
	tier.Require(t, tier.CI)
	withKind(t, durablekeys.KindAlarm, func(_ *testing.T, w *trial) {
		o := w.useFragileOwner(exits, durablekeys.KindAlarm, durablekeys.KindTask)
		o.othersTake = 3 * time.Minute
		w.useProgram(&taskFirst{fragileOwner: o})
		w.post("bystander", start(1, `{"timeout": 600}`))
		w.schedule(time.Second, poison)
		pass(12 * time.Minute)
		o.wantEndings(durablekeys.MaxCrashes)
		w.wantResults("bystander", `"paid"`)
	})
}

func TestSuspectsThatWaitKeepNoOtherTaskFromAFreeSlot(t *testing.T) {
	tier.Require(t, tier.CI)
	withKind(t, durablekeys.KindTask, func(_ *testing.T, w *trial) {
		const suspects = 70
		w.setTaskConcurrency(suspects)
		w.useFragileOwner(exits, "", w.kind)
		w.post("a", start(suspects, `{}`))
		pass(time.Second)
		w.setTaskConcurrency(2)
		exits(w.world, "i1")
		w.Run(group, "i2", "worker", "127.0.0.1:1", fsm.Healthy) // at once, so that the suspects' jobs are in its lanes
		pass(10 * time.Second)

		// One suspect takes twenty seconds, and the others wait. The new task takes as long.
		w.post("a", start(1, `{"name": "new"}`))
		pass(22 * time.Second)
		if slices.ContainsFunc(w.tasksOf("a"), func(t durablekeys.WaitingTask) bool { return t.Name == "new" }) {
			w.t.Error("the new task has waited behind the suspects")
		}
	})
}

func TestWhatOnlyLosesItsConnectionIsNotParked(t *testing.T) {
	tier.Require(t, tier.CI)
	forEachKind(t, func(t *testing.T, w *trial) {
		w.beforeRuns(func(_ context.Context, run turn) error {
			if run.Kind == w.kind && len(w.runsOf("a", w.kind)) <= durablekeys.MaxCrashes {
				return errLost("i1")
			}
			return nil
		})
		w.schedule(time.Second, "a")
		w.Report("i1", fsm.Running, fsm.Unhealthy) // and it keeps its keys
		pass(time.Minute)
		w.wantDone("a")
	})
}

func TestWhatAnOwnerSurvivesIsNotParked(t *testing.T) {
	forSomeKinds(t, func(_ *testing.T, w *trial) {
		// Each second delivery fails, and something else crashes the owner during the others.
		var runs atomic.Int32
		w.beforeRuns(func(_ context.Context, run turn) error {
			if run.Kind != w.kind || runs.Add(1) > 2*durablekeys.MaxCrashes {
				return nil
			}
			if runs.Load()%2 == 1 {
				return fsm.Errorf(durablekeys.BadReply, "", "", "refused")
			}

			owner := entries.OwnerOf(w.State(), group, run.Key)
			exits(w.world, owner.ID)
			w.Run(group, fmt.Sprint("i", runs.Load()), "worker", "127.0.0.1:1", fsm.Healthy)
			return errLost(owner.ID)
		})

		w.schedule(time.Second, "a")
		pass(5 * time.Minute)
		w.wantDone("a")
	})
}
