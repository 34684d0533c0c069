package turns_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

const mib = 1 << 20

// replier is a program that replies to a request with its body, and to other turns as it says.
type replier func(turn) string

// SendTurn implements [durablekeys.TurnSender].
func (r replier) SendTurn(_ context.Context, run *durablekeys.Run) error {
	var t turn
	if err := json.Unmarshal(run.JSON, &t); err != nil {
		return err
	}

	t.Trace = run.Trace
	reply := t.Body
	if !isPost(t) {
		reply = []byte(r(t))
	}
	_, err := run.Accept(reply)
	return err
}

// replyWith gives all nodes another program for requests and messages.
func (w *world) replyWith(r replier) {
	for name, n := range w.Nodes() {
		keys := n.Store.Turns()
		keys.HandleTurns(turns.NewRunner(turns.Config{Cluster: n, Queue: scheduler.NewQueue(n, name), Store: keys, Caller: keys, Sender: r}).Serve)
	}
}

// fillWith posts to numbered keys until the store is full.
func (w *world) fillWith(body func(key string) string) {
	w.t.Helper()
	for _, key := range numbers(200) {
		if w.post(key, body(key)) == string(fsm.OutOfMemory) {
			return
		}
		pass(time.Second)
	}
	w.t.Fatal("the store has not become full")
}

func TestAFullStoreDeliversMessagesThatAreAnswered(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.replyWith(func(run turn) string {
			if run.Key == "printer" {
				return send(run.From, "done")
			}
			return "{}"
		})
		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB, k.AlarmsPaused = 2, true })
		w.fillWith(func(string) string { return send("printer", strings.Repeat("x", 50_000)) })

		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB, k.AlarmsPaused = 1, false }) // far past its quota
		pass(30 * time.Second)
		if left := w.stored("m"); left > 0 {
			t.Errorf("%d messages are left", left)
		}
		w.want(w.post("shop", `{"values": {"n": 1}}`), "200 ")
	})
}

// In each round, one message stores a little more than it took, and another turns that value into the next two messages.
func TestALoopThatGrowsStopsPastTheQuota(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.SkipWithRaceDetector(t)
	withWorld(t, func(t *testing.T, w *world) {
		var rounds atomic.Int64
		w.replyWith(func(run turn) string {
			if string(run.Body) == `"store"` {
				return fmt.Sprintf(`{"values": {"x": %q}}`, strings.Repeat("x", 30))
			}
			pass(10 * time.Millisecond)
			rounds.Add(1)
			return `{"values": {"x": null}, "send": [{"to": "a", "body": "store"}, {"to": "a", "body": "again"}]}`
		})
		w.post("a", send("a", "store", "again"))
		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 1 })
		w.fillWith(func(string) string { return fmt.Sprintf(`{"values": {"x": %q}}`, strings.Repeat("x", 50_000)) })

		before := rounds.Load()
		pass(30 * time.Second)
		if ran := rounds.Load() - before; ran < 100 || w.report().Failed == 0 {
			t.Errorf("the full store has run %d rounds, and refused %d; it must run some, and then stop", ran, w.report().Failed)
		}
	})
}

// A message goes round on a disk that is full, and on which the log takes the free space.
func TestALoopOnAFullDiskLeavesSpaceForACompaction(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.SkipWithRaceDetector(t)
	for _, c := range []struct {
		name        string
		isAtLeader  bool
		space       int64
		wantsRounds bool
	}{
		{"at the leader", true, 52 * mib, true},
		{"at a follower", false, 52 * mib, true},
		{"other files leave too little for a compaction", false, 30 * mib, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				name := w.follower("a")
				if c.isAtLeader {
					name = w.leader("a")
				}
				disk := w.restartWithSpace(name)
				w.changeData(func(k *fsm.Keyspace) { k.MinInSync = 3 })
				if isLeader := w.leader("a") == name; isLeader != c.isAtLeader {
					t.Fatalf("%s leads the key: %v", name, isLeader)
				}

				var rounds, leastFree atomic.Int64
				leastFree.Store(c.space)
				next := fmt.Sprintf(`{"send": [{"to": "a", "body": %q}]}`, strings.Repeat("x", 200_000))
				w.replyWith(func(turn) string {
					pass(20 * time.Millisecond)
					rounds.Add(1)
					leastFree.Store(min(leastFree.Load(), c.space-disk.Size()))
					return next
				})
				for _, key := range numbers(15) {
					w.want(w.post(key, fmt.Sprintf(`{"values": {"x": %q}}`, strings.Repeat("x", 200_000))), "200 ")
				}
				w.want(w.post("a", strings.Replace(next, `"to"`, `"delay": 5, "to"`, 1)), "200 ")
				defer shrinkTo(disk, c.space)()
				pass(3 * time.Second)
				w.want(w.post("b", `{"values": {"n": 1}}`), string(fsm.OutOfMemory))

				pass(30 * time.Second)
				hasOutlastedACompaction := rounds.Load()*200_000 > c.space
				if hasOutlastedACompaction != c.wantsRounds || leastFree.Load() < 12*mib {
					t.Errorf("the loop has made %d rounds, and left %d MiB", rounds.Load(), leastFree.Load()/mib)
				}
			})
		})
	}
}

// restartWithSpace restarts a node on a disk whose free space only that node has.
func (w *world) restartWithSpace(name string) *storetest.Disk {
	w.nodes[name].stop()
	disk := w.Kill(name)
	disk.FreeBytes = new(atomic.Int64)
	disk.FreeBytes.Store(1 << 40)

	w.start(name, disk)
	pass(time.Minute)
	return disk
}

// shrinkTo gives a disk some space, which its log uses up, until stop is called.
func shrinkTo(disk *storetest.Disk, space int64) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		for ok := true; ok; ok = async.Sleep(ctx, 10*time.Millisecond) {
			disk.FreeBytes.Store(space - disk.Size())
		}
	}()
	return cancel
}
