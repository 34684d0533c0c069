package turns_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// Forty tasks of 50 KB fill the store, and each result frees its task's memory. The signups' tasks are earlier and small, and
// the turns of their results store an invoice, which a full store refuses.
func TestAFullStoreDrainsBesideResultsThatItRefuses(t *testing.T) {
	for name, c := range map[string]struct{ shards, signups, resultSize int }{
		"one in each shard": {4, 4, 4},
		"many":              {4, 100, 4},
		"a large one":       {1, 1, durablekeys.MaxMessage - 2},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				if c.shards == 1 { // other shards would drain the store
					w.Reshard(data, fsm.Layout{Shards: 1})
					pass(10 * time.Second)
				}
				w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = true })
				w.startTasks(1, prefixed("signup", c.signups)...)
				pass(time.Second)
				for _, key := range prefixed("upload", 40) {
					w.want(w.post(key, start(1, fmt.Sprintf(`{"body": %q}`, strings.Repeat("x", 50_000)))), "200 1")
				}
				w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 1 })
				pass(10 * time.Second)
				w.want(w.post("a", ""), string(fsm.OutOfMemory))

				var uploads atomic.Int64
				w.useProgram(senderFunc(func(run *durablekeys.Run) string {
					run.Handles = []string{fsm.HandlesTasks}
					switch isSignup := strings.HasPrefix(run.Key, "signup"); {
					case isSignup && run.Kind == durablekeys.KindTask:
						return fmt.Sprintf(`{"result": %q}`, strings.Repeat("x", c.resultSize))
					case isSignup:
						return fmt.Sprintf(`{"values": {"invoice": %q}}`, strings.Repeat("x", 1000))
					case run.Kind == durablekeys.KindTask:
						pass(100 * time.Millisecond)
						return `{"result": "done"}`
					case run.Kind == durablekeys.KindResult:
						uploads.Add(1)
					}
					return `{"values": {"state": "done"}}`
				}))
				w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = false })
				pass(time.Minute)

				if uploads.Load() < 40 {
					t.Errorf("%d of the 40 large tasks have ended", uploads.Load())
				}
				w.want(w.post("a", ""), "200 ")
				w.wantNoTasks()
			})
		})
	}
}

// The store refuses the turns of all results. It lets 256 KiB of them wait beside the largest, and counts 256 bytes more for each.
func TestAFullStoreBoundsTheResultsThatWait(t *testing.T) {
	withTaskSlots(t, 1, func(t *testing.T, w *trial) {
		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB, k.AlarmsPaused = 1, true })
		w.startTasks(20, "a")
		w.fillWith(func(string) string { return fmt.Sprintf(`{"values": {"filler": %q}}`, strings.Repeat("x", 100_000)) })
		w.want(w.post("0", `{"values": {"filler": null}, "tasks": [{"body": "`+strings.Repeat("x", 200_000)+`"}]}`), string(fsm.OutOfMemory))

		var runs atomic.Int64
		w.useProgram(senderFunc(func(run *durablekeys.Run) string {
			run.Handles = []string{fsm.HandlesTasks}
			if run.Kind == durablekeys.KindResult {
				return fmt.Sprintf(`{"values": {"%s": %q}}`, run.ID, strings.Repeat("x", 60_000))
			}
			runs.Add(1)
			return fmt.Sprintf(`{"result": %q}`, strings.Repeat("x", 50_000))
		}))
		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = false })
		if pass(30 * time.Second); runs.Load() != 7 {
			t.Fatalf("%d tasks have run", runs.Load())
		}

		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 0 })
		if pass(time.Minute); runs.Load() != 20 {
			t.Errorf("%d tasks have run", runs.Load())
		}
		w.wantNoTasks()
	})
}
