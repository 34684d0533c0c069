package turns_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// These are the tests of the values, messages and responses that stay in the stores' logs.

// largeMark is the text by which a disk finds largeText.
const largeMark = "large-text"

var largeText = largeMark + strings.Repeat(".", 20_000)

// The bodies of requests whose turns store largeText.
var (
	storesValue    = fmt.Sprintf(`{"values": {"messages": [%q]}}`, largeText)
	storesMessage  = fmt.Sprintf(`{"send": [{"to": "b", "body": %q, "delay": 600}]}`, largeText)
	storesResponse = fmt.Sprintf(`{"body": %q}`, largeText)
)

var largeResponse = fmt.Sprintf("200 %q", largeText)

// spoilEverywhere gives a fault to largeText on all disks.
func (w *world) spoilEverywhere(fault storetest.ReadFault) (repair func()) {
	pass(time.Second)
	var repairs []func()
	for _, n := range w.Nodes() {
		repairs = append(repairs, n.Disk().Spoil(largeMark, fault))
	}
	return func() {
		for _, repair := range repairs {
			repair()
		}
	}
}

// lostKeys waits for the stores' next review, and returns the keys that they report as lost.
func (w *world) lostKeys() (keys []string) {
	pass(3 * time.Second)
	for _, n := range w.Nodes() {
		for _, f := range n.Store.Faults() {
			keys = append(keys, f.Keys...)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

func (w *world) isEverywhere() bool {
	return !slices.ContainsFunc(w.State().ReplicasOf(data), func(r fsm.Replicas) bool { return len(r.InSync) < 3 })
}

func (w *world) awaitAllReplicas() {
	w.t.Helper()
	pass(3 * time.Second)
	w.Until("all replicas are in sync", w.isEverywhere)
	pass(3 * time.Second)
}

func (w *world) replaceDisk(name string) {
	w.kill(name)
	w.start(name, &storetest.Disk{SpareLog: 64 << 20})
}

func (w *world) restartAll() {
	for _, n := range w.nodes {
		n.stop()
	}
	for name, disk := range w.CutPower() {
		w.start(name, disk)
	}
	w.awaitAllReplicas()
}

func (w *world) erase() {
	w.t.Helper()
	id := fmt.Sprint(time.Now().UnixNano())
	w.Until("all nodes have erased", func() bool {
		pass(100 * time.Millisecond)
		nodes, err := w.Nodes()["n1"].Store.Eraser().Force(w.t.Context(), id, durablekeys.ErasedKeys{})
		for _, n := range nodes {
			if !n.IsConfirmed {
				return false
			}
		}
		return err == nil
	})
}

func (w *world) logsHave(text string) bool {
	for _, n := range w.Nodes() {
		for at, last := n.Disk().Bounds(); at <= last; at++ {
			if record, _ := n.Disk().Read(at); bytes.Contains(record, []byte(text)) { // it may have been dropped meanwhile
				return true
			}
		}
	}
	return false
}

func TestLargeEntriesLeaveMemory(t *testing.T) {
	const keys = 20
	total := int64(keys * len(largeText))

	for name, body := range map[string]string{"values": storesValue, "messages": storesMessage, "responses": storesResponse} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				for _, key := range numbers(keys) {
					w.want(w.post(key, body, withID)[:3], "200")
				}

				wantMemory := func(least, most int64) {
					t.Helper()
					pass(3 * time.Second)
					u, err := w.Nodes()["n1"].Store.Usage(t.Context(), data)
					if err != nil || u.Bytes < total || len(u.Nodes) != 3 {
						t.Fatalf("a quota would count %+v, %v", u, err)
					}
					for _, n := range u.Nodes {
						if n.Bytes < least || n.Bytes > most {
							t.Errorf("%s counts %d bytes of memory, want %d to %d", n.Node, n.Bytes, least, most)
						}
					}
				}
				wantMemory(1, total/10)
				w.restartAll()
				wantMemory(1, total/10)
			})
		})
	}
}

func TestLargeEntriesSurvive(t *testing.T) {
	for name, event := range map[string]func(*world){
		"a power cut": (*world).restartAll,
		"an erasure":  (*world).erase,
		"a split": func(w *world) {
			if _, err := w.Nodes()["n1"].Store.Split(w.t.Context(), data, 16); err != nil {
				w.t.Fatal(err)
			}
		},
		"a reshard": func(w *world) { w.Reshard(data, fsm.Layout{Shards: 7}) },
		"copies to new disks": func(w *world) {
			for _, name := range []string{"n1", "n2", "n3"} {
				w.replaceDisk(name)
				w.awaitAllReplicas()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(_ *testing.T, w *world) {
				w.want(w.post("value", storesValue), "200 1")
				w.want(w.post("message", storesMessage), "200 1")
				w.want(w.post("response", storesResponse, withID), largeResponse)

				event(w)
				w.awaitAllReplicas()
				w.wantMessages("value", largeText)
				w.want(w.post("response", storesResponse, withID), largeResponse)
				w.want(w.post("response", ""), "200 2")
				w.skip(10 * time.Minute)
				w.wantMessages("b", largeText)
			})
		})
	}
}

func TestErasedLargeEntriesLeaveTheLogs(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("a", storesMessage)
		w.post("a", storesResponse, withID)
		w.post("a", storesValue)
		w.erase()
		if !w.logsHave(largeMark) {
			t.Fatal("the logs lack the live entries")
		}

		w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.DiscardMessages})
		w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.Delete})
		w.erase()
		if w.logsHave(largeMark) {
			t.Error("the logs still have a deleted entry")
		}
	})
}

func TestUnreadableLargeReceiptRunsNoRequestTwice(t *testing.T) {
	for name, fault := range map[string]storetest.ReadFault{"lost": {FlipsBit: true}, "hanging": {Hangs: true}} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				w.want(w.post("a", storesResponse, withID), largeResponse)
				repair := w.spoilEverywhere(fault)
				defer repair()

				if got := w.post("a", storesResponse, withID); strings.HasPrefix(got, "200") {
					t.Errorf("the repeat has got %.40q", got)
				}
				w.want(w.post("a", "", idOf(2)), "200 2")

				repair()
				pass(2 * time.Second)
				w.want(w.post("a", storesResponse, withID), largeResponse)
				if runs := len(w.runsOf("a", "request")); runs != 2 {
					t.Errorf("two requests have taken %d runs", runs)
				}
			})
		})
	}
}

func TestLostLargeEntryBlocksItsCopyUntilItIsDeleted(t *testing.T) {
	repairs := func(r durablekeys.Repair) func(*world) {
		r.Key = "a"
		return func(w *world) { w.repair(r) }
	}
	for name, c := range map[string]struct {
		body string
		cure func(*world)
	}{
		"a value is deleted":         {storesValue, repairs(durablekeys.Repair{Action: durablekeys.Delete})},
		"a value is replaced":        {storesValue, repairs(durablekeys.Repair{Action: durablekeys.Replace, Values: setRequests("a", 7).Values})},
		"messages are discarded":     {storesMessage, repairs(durablekeys.Repair{Action: durablekeys.DiscardMessages})},
		"a receipt's key is deleted": {storesResponse, repairs(durablekeys.Repair{Action: durablekeys.Delete})},
		"responses are dropped":      {storesResponse, func(w *world) { w.wantDropped(1) }},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				w.want(w.post("a", c.body, withID)[:3], "200")
				w.spoilEverywhere(storetest.ReadFault{FlipsBit: true})
				w.replaceDisk(w.follower("a"))
				pass(10 * time.Second)
				if lost := w.lostKeys(); !slices.Equal(lost, []string{"a"}) || w.isEverywhere() {
					t.Fatalf("the lost keys are %q, or the copy has skipped an entry", lost)
				}
				for _, key := range numbers(12) {
					w.want(w.post(key, ""), "200 1")
				}

				c.cure(w)
				w.awaitAllReplicas()
				for name, n := range w.Nodes() {
					w.Until("the bad record has left the log of "+name, func() bool { return !n.Disk().IsSpoiled() })
				}
				if lost := w.lostKeys(); len(lost) > 0 {
					t.Errorf("%q are still lost", lost)
				}

				w.post("a", c.body, withID)
				if runs := len(w.runsOf("a", "request")); runs != 1 {
					t.Errorf("the request has run %d times", runs)
				}
				w.want(w.post("a", "")[:3], "200")
			})
		})
	}
}

func TestLostLargeMessageHoldsOnlyItsPair(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("a", storesMessage)
		repair := w.spoilEverywhere(storetest.ReadFault{FlipsBit: true})
		w.skip(10 * time.Minute)

		w.post("a", send("c", "1"))
		for _, key := range numbers(12) {
			w.post(key, send("d", "2"))
		}
		pass(2 * time.Second)
		w.wantMessages("b")
		w.wantMessages("c", "1")
		w.wantMessages("d", slices.Repeat([]string{"2"}, 12)...)

		repair()
		pass(2 * time.Minute)
		w.wantMessages("b", largeText)
	})
}

// A message takes no memory while it waits, but the task that its turn starts does.
func TestABacklogOnDiskBecomesTasksOnlyAsMemoryAllows(t *testing.T) {
	tier.Require(t, tier.CI)
	const keys, size = 100, 100_000
	withWorld(t, func(t *testing.T, w *world) {
		for _, n := range w.Nodes() {
			n.Disk().MemoryLimit = 2 * mib
		}
		w.restartAll()
		w.setTaskConcurrency(1)
		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = true })
		for _, key := range numbers(keys) {
			w.want(w.post(key, send("order"+key, strings.Repeat("x", size)))[:3], "200")
		}

		var runs atomic.Int64
		w.useProgram(senderFunc(func(run *durablekeys.Run) string {
			run.Handles = []string{fsm.HandlesTasks}
			switch run.Kind {
			case durablekeys.KindMessage:
				return start(1, fmt.Sprintf(`{"body": %q}`, strings.Repeat("x", size-100)))
			case durablekeys.KindTask:
				pass(time.Second)
				runs.Add(1)
				return fmt.Sprintf(`{"result": %q}`, strings.Repeat("x", 2000))
			case durablekeys.KindResult:
				return fmt.Sprintf(`{"values": {"requests": %q}}`, strings.Repeat("x", 1990))
			}
			return `{}`
		}))
		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = false })

		var most int64
		for second := 0; second < 900 && w.stored("m"+taskEntries) > 0; second++ {
			pass(time.Second)
			own, _ := w.Nodes()["n1"].Store.LocalUsage()
			most = max(most, own.Bytes)
		}
		// Each of the three leaders can admit some more before it hears of the others' writes.
		if most < 2*mib || most > 6*mib || runs.Load() != keys {
			t.Errorf("%d tasks have run, and took up to %d bytes at once", runs.Load(), most)
		}
	})
}

func TestOverfullMemoryTakesNoTaskThatItsMessageKeptOnDisk(t *testing.T) {
	for size, want := range map[int]int64{100: 1, 300: 0} {
		t.Run(fmt.Sprint(size, " bytes"), func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = true })
				w.want(w.post("a", send("order", strings.Repeat("x", size+100)))[:3], "200")
				for _, n := range w.Nodes() {
					n.Disk().MemoryLimit = 1
				}
				w.restartAll()

				var runs atomic.Int64
				w.useProgram(senderFunc(func(run *durablekeys.Run) string {
					run.Handles = []string{fsm.HandlesTasks}
					switch run.Kind {
					case durablekeys.KindMessage:
						return start(1, fmt.Sprintf(`{"body": %q}`, strings.Repeat("x", size)))
					case durablekeys.KindTask:
						runs.Add(1)
						return `{"result": "paid"}`
					}
					return `{}`
				}))
				w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = false })
				pass(10 * time.Second)

				if got := runs.Load(); got != want {
					t.Errorf("%d tasks have run, want %d", got, want)
				}
			})
		})
	}
}
