package turns_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// replaceVersion is deploy that returns as soon as the keys have moved.
func (w *world) replaceVersion(old, next string, handles ...string) {
	w.Must(fsm.AdvanceRollout{Group: group, Revision: fsm.AnyRevision, Term: fsmtest.Term, State: fsm.RolloutSucceeded})
	g, _ := w.State().Groups.Get(group)
	w.Must(fsm.PutTemplate{Template: fsm.Template{Name: next, Driver: "process", Command: "/" + next, Turns: true, Handles: handles}})
	w.Must(fsm.PutGroup{Group: fsm.Group{Name: group, Template: next, MaxSize: 2, Desired: 1, Service: g.Service}})
	w.Run(group, next, "worker", "127.0.0.1:2", fsm.Healthy)
	w.Must(fsm.StopInstances{Instances: []string{old}, Cause: "a test"})
	w.Report(old, fsm.Stopped, "")
	w.Until("the keys have moved", func() bool {
		return !slices.ContainsFunc(w.State().ShardsOf(group), func(s fsm.Shard) bool { return s.Owner != next })
	})
}

// logGrowth returns how much a node's log grows in a time.
func (w *world) logGrowth(d time.Duration) int {
	w.nodes["n1"].stop()
	disk := w.Kill("n1") // the only way to its disk
	w.start("n1", disk)
	pass(time.Minute)

	before := disk.Size()
	pass(d)
	return int(disk.Size() - before)
}

func TestWaitingWorkIsNotWrittenAndRunsAsSoonAsItMay(t *testing.T) {
	tier.Require(t, tier.CI)
	const count = 20
	eachKey := func(do func(*world, string)) func(*world) {
		return func(w *world) {
			for _, key := range numbers(count) {
				do(w, key)
			}
		}
	}
	causes := map[string]struct{ begin, end func(*world) }{
		"a version": {
			func(w *world) { w.replaceVersion("i1", "i2") },
			func(w *world) { w.replaceVersion("i2", "i3", fsm.HandlesTasks, fsm.HandlesListeners) },
		},
		"a pause": {eachKey((*world).pause), eachKey((*world).resume)},
	}

	kinds := []string{durablekeys.KindTask}
	if tier.Includes(tier.Nightly) {
		kinds = append(kinds, durablekeys.KindResult, durablekeys.KindClose)
	}

	for name, cause := range causes {
		for _, kind := range kinds {
			t.Run(name+"/"+kind, func(t *testing.T) {
				withKind(t, kind, func(t *testing.T, w *trial) {
					w.schedule(2*time.Second, numbers(count)...)
					pass(time.Second)
					w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = true })
					pass(5 * time.Second)
					cause.begin(w.world)
					pass(10 * time.Second)
					w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = false })
					pass(10 * time.Minute)

					if grown := w.logGrowth(3 * time.Minute); grown > 8<<10 {
						t.Errorf("the log has grown by %d bytes", grown)
					}
					want := map[string]int{"a version": count}[name]
					if r := w.reportOf(kind); r.Failing != want || r.Failed+r.Delivered > 0 || r.Delay > 0 || r.Demand > 0 {
						t.Errorf("the report is %+v", r)
					}

					cause.end(w.world)
					pass(3 * time.Second)
					for _, key := range numbers(count) {
						w.wantDone(key)
					}
				})
			})
		}
	}
}
