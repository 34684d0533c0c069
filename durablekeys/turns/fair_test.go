package turns_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// withTaskSlots is a trial of tasks at an owner with so many slots; 0 for the default.
func withTaskSlots(t *testing.T, slots int, test func(*testing.T, *trial)) {
	withKind(t, durablekeys.KindTask, func(t *testing.T, w *trial) {
		w.setTaskConcurrency(slots)
		test(t, w)
	})
}

// startTasks has each key start so many tasks in one turn.
func (w *world) startTasks(count int, keys ...string) {
	w.t.Helper()
	for _, key := range keys {
		if got := w.post(key, start(count, `{}`)); !strings.HasPrefix(got, "200 ") {
			w.t.Fatal(got)
		}
	}
}

// taskKeys returns the key of each run of a task so far, in order.
func (w *world) taskKeys() (keys []string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, run := range w.runs {
		if isTask(run) {
			keys = append(keys, run.Key)
		}
	}
	return keys
}

// runsAheadOf starts one task of a new key, and counts by key the runs that begin while it waits.
func (w *world) runsAheadOf(key string, most time.Duration) map[string]int {
	w.t.Helper()
	w.startTasks(1, key)
	before := len(w.taskKeys())
	for end := time.Now().Add(most); !slices.Contains(w.taskKeys(), key); pass(time.Second) {
		if time.Now().After(end) {
			w.t.Fatalf("the task of %s has not begun within %s", key, most)
		}
	}

	keys := w.taskKeys()
	return countKeys(keys[min(before, slices.Index(keys, key)):slices.Index(keys, key)])
}

func countKeys(keys []string) map[string]int {
	counts := map[string]int{}
	for _, key := range keys {
		counts[key]++
	}
	return counts
}

func TestATaskWaitsForAtMostOneRunOfEachOtherKey(t *testing.T) {
	for name, c := range map[string]struct{ keys, tasks, slots int }{
		"one tenant":                 {1, 8, 0},
		"a newsletter":               {1, 1000, 0},
		"a newsletter with one slot": {1, 1000, 1},
		"ten newsletters":            {10, 1000, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withTaskSlots(t, c.slots, func(t *testing.T, w *trial) {
				w.takes(only(10*time.Second, isTask))
				w.startTasks(c.tasks, prefixed("mail", c.keys)...)
				pass(time.Second)

				for _, order := range prefixed("order", 3) {
					for key, runs := range w.runsAheadOf(order, time.Duration(c.keys+1)*10*time.Second) {
						if runs > 1 {
							t.Errorf("%s has waited for %d runs of %s", order, runs, key)
						}
					}
				}
				if r := w.reportOf(durablekeys.KindTask); r.Jobs > 150 {
					t.Errorf("the backlog is not in the store: %+v", r)
				}
			})
		})
	}
}

// An owner's lane has 264 jobs, of which half may be further tasks of the first keys. The keys start their tasks all at once,
// or in rounds, which mixes them in the index.
func TestMoreKeysThanJobsTakeTurns(t *testing.T) {
	tier.Require(t, tier.CI)
	const tasks, jobs = 3, 264
	for name, c := range map[string]struct{ keys, rounds int }{"at once": {350, 1}, "in rounds": {750, tasks}} {
		t.Run(name, func(t *testing.T) {
			withTaskSlots(t, 0, func(t *testing.T, w *trial) {
				w.takes(only(10*time.Millisecond, isTask))
				w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = true })
				for range c.rounds {
					w.startTasks(tasks/c.rounds, numbers(c.keys)...)
					pass(time.Second)
				}
				w.startTasks(1, "order")

				w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = false })
				pass(time.Second)
				if r := w.reportOf(durablekeys.KindTask); r.Jobs > jobs {
					t.Errorf("the backlog is not in the store: %+v", r)
				}

				pass(15 * time.Second)
				all := w.taskKeys()
				if ahead := slices.Index(all, "order"); len(all) != c.keys*tasks+1 || ahead > c.keys+jobs/2 {
					t.Errorf("%d tasks have run, %d of them before the order's", len(all), ahead)
				}
			})
		})
	}
}

func TestOneKeyUsesAllSlotsUntilAnotherWaits(t *testing.T) {
	withTaskSlots(t, 8, func(t *testing.T, w *trial) {
		w.takes(func(run turn) time.Duration {
			return only(map[string]time.Duration{"slow": 20 * time.Second, "quick": time.Second}[run.Key], isTask)(run)
		})
		w.startTasks(200, "slow")
		pass(time.Second)
		w.wantTaskRuns("slow", 8)

		// From the end of those runs on, each key has four slots.
		w.startTasks(200, "quick")
		pass(48*time.Second + 500*time.Millisecond)
		w.wantTaskRuns("slow", 8+2*4)
		w.wantTaskRuns("quick", 30*4)
	})
}

// The new keys alone ask for twice as much as the owner can do.
func TestAStreamOfNewKeysStarvesNoBacklog(t *testing.T) {
	withTaskSlots(t, 1, func(t *testing.T, w *trial) {
		w.takes(only(2*time.Second, isTask))
		w.startTasks(100, "mail")
		for _, key := range numbers(60) {
			w.startTasks(1, key)
			pass(time.Second)
		}

		if runs := len(w.runsOf("mail", durablekeys.KindTask)); runs < 4 {
			t.Errorf("the backlog has had %d runs", runs)
		}
	})
}

func TestACustomersHangingTasksLeaveASlotToOthers(t *testing.T) {
	withTaskSlots(t, 0, func(t *testing.T, w *trial) {
		w.takes(only(time.Hour, func(run turn) bool { return isTask(run) && run.Key == "customer" }))
		w.startTasks(300, "customer")
		for _, order := range prefixed("order", 5) {
			// If both slots are freed at one moment, the other run may reach the program first.
			if ahead := w.runsAheadOf(order, 61*time.Second); ahead["customer"] > 1 {
				t.Errorf("%s has waited for %v", order, ahead)
			}
		}
	})
}
