package turns_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/repair"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// page returns the body of a request whose reply stores nothing, and has a response of some bytes.
func page(bytes int) string {
	return fmt.Sprintf(`{"values": null, "body": %q}`, strings.Repeat("x", bytes))
}

func pageResponse(bytes int) string { return fmt.Sprintf("200 %q", strings.Repeat("x", bytes)) }

func idOf(n int) string { return fmt.Sprint("Idempotency-Key: ", n) }

func (w *world) measure(keys durablekeys.KeyRange, limit int) (list []durablekeys.KeySizes, hasMore bool) {
	w.t.Helper()
	k, _ := w.State().DurableData(group)
	list, hasMore, err := repairerOf(w.Nodes()[w.follower("a")]).Measure(w.t.Context(), k, keys, limit)
	if err != nil {
		w.t.Fatal(err)
	}
	return list, hasMore
}

func (w *world) receiptsOf(key string) durablekeys.Size {
	w.t.Helper()
	if list, _ := w.measure(durablekeys.KeyRange{First: key, Last: key}, 1); len(list) > 0 {
		return list[0].Receipts
	}
	return durablekeys.Size{}
}

func (w *world) dropResponses(by repair.Repairer) (durablekeys.Size, error) {
	k, _ := w.State().DurableData(group)
	return by.DropResponses(w.t.Context(), k)
}

func (w *world) wantDropped(count int) {
	w.t.Helper()
	if got, err := w.dropResponses(repairerOf(w.Nodes()["n1"])); err != nil || got.Count != count {
		w.t.Fatalf("dropped %+v, %v; want %d", got, err, count)
	}
}

// limitMemory restarts a node's store with a limit.
func (w *world) limitMemory(name string, bytes int64) {
	w.nodes[name].stop()
	disk := w.Kill(name)
	disk.MemoryLimit = bytes
	w.start(name, disk)
	pass(time.Minute)
}

// fill repeats a request with new Idempotency-Keys until it is refused, and returns how many have succeeded.
func (w *world) fill(key, body string, firstID int) (count int) {
	w.t.Helper()
	for ; count < 10_000; count++ {
		if got := w.post(key, body, idOf(firstID+count)); !strings.HasPrefix(got, "200 ") {
			w.want(got, string(fsm.Exhausted))
			return count
		}
		pass(time.Millisecond)
	}
	w.t.Fatal("no request was refused")
	return count
}

// A POST without an Idempotency-Key stores nothing, and responds with 50 KB. 50 visitors a second each post once.
func TestDeliveredResponsesDoNotFillTheStore(t *testing.T) {
	tier.Require(t, tier.CI)
	withWorld(t, func(_ *testing.T, w *world) {
		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 4 })
		for n := range 200 {
			w.want(w.post(fmt.Sprint("visitor", n), page(50_000)), pageResponse(50_000))
			pass(20 * time.Millisecond)
		}
	})
}

// countingCaller counts the calls that carry notices, and lets a test delay them.
type countingCaller struct {
	turns.Caller
	notices *atomic.Int64
	delay   time.Duration
}

func (c countingCaller) CallLeader(ctx context.Context, group, key string, call []byte) ([]byte, error) {
	if call[0] == 'n' {
		c.notices.Add(1)
		pass(c.delay)
	}
	return c.Caller.CallLeader(ctx, group, key, call)
}

func (w *world) countNotices(entry string, caller turns.Caller, delay time.Duration) *atomic.Int64 {
	c := countingCaller{caller, new(atomic.Int64), delay}
	w.nodes[entry].client.Redirect(c)
	return c.notices
}

func TestNoticesAreBatchedByLeader(t *testing.T) {
	for name, c := range map[string]struct{ bytes, calls int }{
		"large responses": {2000, 3},
		"small responses": {500, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				calls := w.countNotices("n1", w.Nodes()["n1"].Store.Turns(), 0)
				var wg sync.WaitGroup
				for _, key := range numbers(100) {
					wg.Go(func() { w.ask("n1", "POST", key, page(c.bytes)) })
				}
				wg.Wait()
				pass(time.Second)

				if got := calls.Load(); got != int64(c.calls) {
					t.Errorf("%d calls had notices, want %d", got, c.calls)
				}
			})
		})
	}
}

func TestALateNoticeSparesTheNextRequestsResponse(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		entry := w.follower("a")
		w.countNotices(entry, lossyCaller{w.Nodes()[entry].Store.Turns(), w}, time.Second)
		w.want(w.post("a", page(2000)), pageResponse(2000))

		var calls atomic.Int64
		w.loseAnswers(func(string) bool { // the notice arrives between the commit and its repeat
			isFirst := calls.Add(1) == 1
			if isFirst {
				pass(2 * time.Second)
			}
			return isFirst
		})
		w.want(w.post("a", page(3000)), pageResponse(3000))
		pass(2 * time.Second)
	})
}

func TestANoticeDropsTheResponse(t *testing.T) {
	for name, request := range map[string]func(*world){
		"on a full disk": func(w *world) {
			w.countNotices(w.follower("a"), w.Nodes()[w.follower("a")].Store.Turns(), 4*time.Second)
			w.want(w.post("a", page(50_000)), pageResponse(50_000))
			w.freeDisk.Store(1 << 20)
			pass(4 * time.Second)
			w.want(w.post("b", ""), string(fsm.OutOfMemory))
		},
		"after an unknown outcome": func(w *world) {
			w.loseAnswers(func(string) bool { return true })
			w.want(w.post("a", page(50_000)), string(fsm.UnknownOutcome))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				request(w)
				pass(time.Second)
				if got := w.receiptsOf("a"); got.Count != 1 || got.Bytes > 200 {
					t.Errorf("the receipts are %+v", got)
				}
			})
		})
	}
}

func TestOneKeysReceiptsLeaveCapacityForOthers(t *testing.T) {
	tier.Require(t, tier.CI)
	quota := func(mebibytes int64) func(*world) {
		return func(w *world) { w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = mebibytes }) }
	}
	for name, c := range map[string]struct {
		limit       func(*world)
		least, most int // of the responses of 250 KB that the key may store
	}{
		"a quota":      {quota(16), 32, 35},
		"a tiny quota": {quota(1), 2, 3},
		// These responses stay in the log and leave the memory free, so the key may store as much as that has.
		"the leader's memory": {func(w *world) { w.limitMemory(w.leader("a"), 16<<20) }, 64, 68},
		"a follower's memory": {func(w *world) { w.limitMemory(w.follower("a"), 16<<20) }, 64, 68},
		"a nearly full quota": {func(w *world) {
			quota(16)(w)
			for _, key := range numbers(64) { // 95 %
				w.want(w.post(key, fmt.Sprintf(`{"values": {"big": %q}}`, strings.Repeat("x", 250_000))), "200 1")
			}
			pass(2 * time.Second)
		}, 1, 2},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				c.limit(w)
				count := w.fill("a", page(250_000), 0)
				if runs := len(w.runsOf("a", "request")); count < c.least || count > c.most || runs != count {
					t.Errorf("%d requests have succeeded, in %d runs", count, runs)
				}

				for _, key := range numbers(20) {
					w.want(w.post("other"+key, "", withID), "200 1")
				}
				w.want(w.post("a", page(250_000), idOf(0)), pageResponse(250_000))
				w.want(w.post("a", ""), "200 1")
				w.want(w.post("b", send("a", "hello")), "200 1")
				pass(time.Second)
				w.wantMessages("a", "hello")
				w.repair(setRequests("a", 7))
			})
		})
	}
}

func TestAKeysShareOutlastsItsLeaderButNotItsReceipts(t *testing.T) {
	tier.Require(t, tier.CI)
	withWorld(t, func(t *testing.T, w *world) {
		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 2 })
		count := w.fill("a", page(1), 0) // more than one step can measure
		if size := w.receiptsOf("a"); count <= 4096 || size.Count != count || size.Bytes > 1200<<10 {
			t.Fatalf("%d requests have left %+v", count, size)
		}

		w.kill(w.leader("a"))
		pass(time.Minute)
		if more := w.fill("a", page(1), count); more > count/20 {
			t.Errorf("the next leader has accepted %d more", more)
		}

		w.serve(durablekeys.DefaultIdempotencyTTL + 5*time.Minute)
		w.want(w.post("a", "", idOf(-1)), "200 1")
	})
}

// The program may have called the outside in its first run.
func TestARequestThatHasRunIsNotRefusedForItsKeysShare(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		for n := range 4 {
			w.post("a", page(200_000), idOf(n))
		}

		release := w.holdRuns(isPost)
		held := w.begin("POST", "a", "", idOf(4))
		w.repair(setRequests("a", 100))
		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 1 })
		pass(2 * time.Second)
		release()

		w.want(<-held, "200 101")
		w.want(w.post("a", "", idOf(5)), string(fsm.Exhausted))
	})
}

func TestAFullStoresHintLeadsToItsReceipts(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 1 })
		for _, key := range numbers(10) {
			w.post(key, page(200_000), withID)
			pass(time.Second)
		}

		_, err := w.nodes["n1"].client.TakeTurn(t.Context(), group, "a", []byte("POST /a HTTP/1.1\r\n\r\n"), nil, nil)
		if e, is := err.(*fsm.Error); !is || !strings.Contains(e.Hint, "durable list lots --biggest") {
			t.Fatalf("the error is %#v", err)
		}

		w.wantDropped(6)
		pass(2 * time.Second)
		w.want(w.post("a", ""), "200 1")
	})
}

func TestARepeatAfterADropGetsOnlyItsStatus(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		const body = `{"status": 201}`
		for _, key := range numbers(20) {
			w.want(w.post(key, body, withID), "201 1")
		}
		change := setRequests("b", 7)
		change.ID = "once"
		first := w.repair(change)

		w.freeDisk.Store(1 << 20)
		pass(5 * time.Second)
		w.want(w.post("a", ""), string(fsm.OutOfMemory))
		w.wantDropped(20)
		w.wantDropped(0)
		w.freeDisk.Store(1 << 40)

		if again := w.repair(change); again != first {
			t.Errorf("the repair's repeat has got %+v, want %+v", again, first)
		}
		for range 2 { // each extends the receipt
			w.skip(durablekeys.DefaultIdempotencyTTL - time.Minute)
			w.want(w.post("7", body, withID), "201 ")
			w.want(w.post("7", "{}", withID), string(fsm.KeyReused))
		}
		if runs := w.runsOf("7", "request"); len(runs) != 1 {
			t.Errorf("the request has run %d times", len(runs))
		}
	})
}

func TestADropSparesAResponseThatIsStillUnderWay(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		var calls atomic.Int64
		w.loseAnswers(func(string) bool {
			isFirst := calls.Add(1) == 1
			if isFirst {
				w.wantDropped(0)
			}
			return isFirst
		})
		w.want(w.post("a", ""), "200 1")
	})
}

// interruptedStore calls a function before the first request.
type interruptedStore struct {
	repair.Store
	once   chan func()
	passed chan struct{}
}

func interrupt(n *storetest.Node, by func()) repair.Repairer {
	s := interruptedStore{n.Store.Repairs(), make(chan func(), 1), make(chan struct{})}
	s.once <- by
	return repair.Repairer{Cluster: n, Store: s}
}

func (s interruptedStore) Do(ctx context.Context, group string, keyspace uint64, key string, r *entries.Request) ([]byte, error) {
	select {
	case by := <-s.once:
		by()
		close(s.passed)
	case <-s.passed:
	}
	return s.Store.Do(context.WithoutCancel(ctx), group, keyspace, key, r)
}

func TestADropBeginsAgainAfterAReshard(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		for _, key := range numbers(50) {
			w.post(key, "", withID)
		}

		dropped, err := w.dropResponses(interrupt(w.Nodes()["n1"], func() { w.Reshard(data, fsm.Layout{Shards: 7}) }))
		if err != nil || dropped.Count != 50 {
			t.Errorf("dropped %+v, %v", dropped, err)
		}
	})
}

func TestADropFailsInAnotherKeyspace(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("a", "", withID)
		k, _ := w.State().DurableData(group)
		replaced := *k
		replaced.ID++

		if _, err := repairerOf(w.Nodes()["n1"]).DropResponses(t.Context(), &replaced); fsm.KindOf(err) != fsm.Conflict {
			t.Errorf("the error is %v", err)
		}
		w.want(w.post("a", "", withID), "200 1")
	})
}

func TestKeysAreMeasuredInPages(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		var empty []string
		for _, n := range numbers(12) {
			w.post("full"+n, "", withID)
			w.post("empty{"+n, page(5000), withID)
			empty = append(empty, "empty{"+n)
		}
		w.post("sender", `{"values": null, "send": [{"to": "a", "body": 123, "delay": 3600}]}`)
		w.skip(5 * time.Minute) // the proxy's own receipt expires

		var got []string
		for keys, hasMore := (durablekeys.KeyRange{Prefix: "empty", Only: durablekeys.EmptyKeys}), true; hasMore && len(got) < 100; {
			var list []durablekeys.KeySizes
			list, hasMore = w.measure(keys, 5)
			for _, k := range list {
				if r := k.Receipts; r.Count != 1 || r.Bytes < 5000 || r.Bytes > 5300 {
					t.Errorf("key %s has %+v", k.Key, r)
				}
				got = append(got, k.Key)
				keys.After = k.Key
			}
		}
		slices.SortFunc(empty, func(a, b string) int { return strings.Compare(entries.HeadName(a), entries.HeadName(b)) })
		if !slices.Equal(got, empty) {
			t.Errorf("the empty keys are %q", got)
		}

		sender := durablekeys.KeySizes{Key: "sender", Messages: durablekeys.Size{Count: 1, Bytes: 3}}
		if list, _ := w.measure(durablekeys.KeyRange{First: "f", Only: durablekeys.EmptyKeys}, 100); !slices.Equal(list, []durablekeys.KeySizes{sender}) {
			t.Errorf("the later empty keys are %+v", list)
		}
		if list, _ := w.measure(durablekeys.KeyRange{Last: "full4", Only: durablekeys.NonEmptyKeys}, 100); len(list) != 7 {
			t.Errorf("the other keys are %+v", list)
		}

		total := w.Nodes()["n1"].Store.CountDurableKeys(t.Context())[0]
		if r := total.Receipts; r.Count != 24 || r.Bytes < 12*5000 || r.Bytes > 12*5000+24*300 || total.MessageBytes == 0 {
			t.Errorf("the group has %+v", total)
		}
	})
}

func TestAnUnconfirmedWriteHidesNoOtherKeysSizes(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.Reshard(data, fsm.Layout{Shards: 1})
		pass(time.Minute)
		w.changeData(func(k *fsm.Keyspace) { k.MinInSync = 3 })
		w.post("a", `{}`)
		k, _ := w.State().DurableData(group)

		leader := w.leader("a")
		w.kill(w.follower("a"))
		address := entries.KeyInShard(k, 0)
		_, _ = w.Nodes()[leader].Store.Turns().Apply(t.Context(), &turns.Step{Group: group, Key: address, Run: func(s entries.Shard, now time.Time) (entries.Result, error) {
			turn := entries.Turn{Key: address}
			view, _ := turn.Begin(s, now)
			return turn.Commit(s, view.Version, &entries.Effects{Values: []durablekeys.Value{{Name: "n", JSON: []byte("1")}}}, nil, now)
		}})
		pass(time.Second)

		// The next leader cannot know whether that write was acknowledged.
		w.nodes[leader].stop()
		w.start(leader, w.Kill(leader))
		pass(time.Minute)

		n := w.Nodes()[leader]
		_, err := n.Store.DurableKeys().Inspect(t.Context(), group, address, durablekeys.Query{})
		w.want(string(fsm.KindOf(err)), string(fsm.Unavailable))

		list, _, err := repairerOf(n).Measure(t.Context(), k, durablekeys.KeyRange{First: "a", Last: "a"}, 1)
		w.want(fmt.Sprint(len(list), err), "1 <nil>")
	})
}
