package store_test

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// The large values give each of four shards several pieces, and more than one page.
const (
	largeKeys  = 48
	largeBytes = 64 << 10
	largeTotal = largeKeys * largeBytes
)

// large is a cluster whose keys each have one value that stays in the log.
type large struct {
	erasing
	// values has what each key must have.
	values map[string]string
}

// skipWithEveryValue skips a test that counts memory or allocations, if the stores leave every value in the log.
func skipWithEveryValue(t *testing.T) {
	t.Helper()
	if new(storetest.Disk).KeepsEveryValue() {
		t.Skip("PACELINE_EVERY_VALUE leaves every value in the log")
	}
}

func withLargeValues(t *testing.T, disks []*storetest.Disk, test func(*testing.T, *large)) {
	withLots(t, disks, func(t *testing.T, l lots) { test(t, fillWithLargeValues(l, disks)) })
}

func fillWithLargeValues(l lots, disks []*storetest.Disk) *large {
	w := &large{erasing{l, disks}, map[string]string{}}
	w.writeAll("first")
	pass(2 * time.Second)
	return w
}

// markOf is the text by which a disk finds the values of a key.
func markOf(key string) string { return "<" + key + ">" }

func largeValue(key, version string) string {
	text := markOf(key) + version
	return `"` + text + strings.Repeat(".", largeBytes-len(text)-2) + `"`
}

func (w *large) node() string { return slices.Min(slices.Collect(maps.Keys(w.Nodes()))) }

func (w *large) store(node string) *store.Store { return w.Nodes()[node].Store }

func (w *large) put(key, version string) {
	w.t.Helper()
	w.values[key] = largeValue(key, version)
	w.must(w.update(w.node(), key, set(0, "text", w.values[key])))
}

// writeAll writes the keys alice, lot-1, lot-2 and so on.
func (w *large) writeAll(version string) {
	w.t.Helper()
	w.put("alice", version)
	for n := 1; n < largeKeys; n++ {
		w.put(fmt.Sprint("lot-", n), version)
	}
}

func (w *large) wantValue(key string) {
	w.t.Helper()
	if got := valuesOf(w.must(w.read(w.node(), w.owner(key)))); got != "text="+w.values[key] {
		w.t.Fatalf("%s has %d bytes: %.40q", key, len(got), got)
	}
}

func (w *large) wantValues() {
	w.t.Helper()
	for key := range w.values {
		w.wantValue(key)
	}
}

func (w *large) memoryOf(node string) int64 {
	own, _ := w.store(node).LocalUsage()
	return own.Bytes
}

func (w *large) wantValuesInTheLog() {
	w.t.Helper()
	for node := range w.Nodes() {
		if used := w.memoryOf(node); used > largeTotal/10 {
			w.t.Errorf("%s counts %d bytes of memory for %d bytes of values", node, used, largeTotal)
		}
	}
}

func (w *large) restartAll() {
	for node, disk := range w.CutPower() {
		w.Start(node, disk)
	}
	w.awaitSettled()
}

func (w *large) awaitSettled() {
	w.t.Helper()
	w.Until("the data has settled", func() bool { return settled(w.World, lotsData, w.node()) })
	pass(2 * time.Second)
}

// wantIntact checks every replica's own values, which an erasure reads: another replica would hide a wrong spot from a client.
func (w *large) wantIntact() {
	w.t.Helper()
	w.wantValues()
	w.wantValuesInTheLog()

	before := w.badValues()
	w.erase(fmt.Sprint("check-", time.Now().UnixNano()))
	w.wantValues()
	if found := w.badValues() - before; found != 0 {
		w.t.Errorf("the stores have found %d bad values", found)
	}

	w.restartAll()
	w.wantValues()
	w.wantValuesInTheLog()
}

// badValues waits for the stores' next review, and counts the shards in which they have found a bad value.
func (w *large) badValues() (count int) {
	pass(3 * time.Second)
	for node := range w.Nodes() {
		count += w.store(node).FaultTotals()[store.FaultBadValue]
	}
	return count
}

// awaitShortLogs waits until the cleaner has caught up with disks that have no spare log.
func (w *large) awaitShortLogs() {
	w.t.Helper()
	w.Until("the logs are short", func() bool {
		return !slices.ContainsFunc(w.disks, func(d *storetest.Disk) bool { return d.Size() > 5*largeTotal/2 })
	})
}

func TestAKeyspaceCountsTheValuesThatHaveLeftMemory(t *testing.T) {
	disks := threeDisks()
	withLots(t, disks, func(t *testing.T, l lots) {
		w := fillWithLargeValues(l, disks)
		pass(3 * time.Second)
		if u, err := w.store("n1").Usage(w.context(), lotsData); err != nil || u.Bytes < largeTotal {
			t.Errorf("the keyspace counts %d bytes: %v", u.Bytes, err)
		}
		w.wantIntact()
	})
}

func TestLargeValuesMeetTheLimitsThatCountThem(t *testing.T) {
	for name, c := range map[string]struct {
		memory, quota int64
		isRefused     bool
	}{
		"memory":  {mib, 0, false},
		"a quota": {0, 1, true},
	} {
		t.Run(name, func(t *testing.T) {
			withLots(t, []*storetest.Disk{{MemoryLimit: c.memory}}, func(t *testing.T, w lots) {
				k := *w.keyspace(lotsData)
				k.QuotaMiB = c.quota
				w.Must(fsm.PutKeyspace{Keyspace: k})

				var err error
				written := 0
				for ; written < largeKeys && err == nil; written++ {
					pass(10 * time.Millisecond)
					_, err = w.update("n1", fmt.Sprint(written), set(0, "text", largeValue("any", "")))
				}

				isRefusedInTime := fsm.KindOf(err) == fsm.OutOfMemory && written >= 15 && written <= 20
				if (c.isRefused && !isRefusedInTime) || (!c.isRefused && err != nil) {
					t.Errorf("write %d has ended with %v", written, err)
				}
			})
		})
	}
}

func TestLargeValuesSurvive(t *testing.T) {
	tier.Require(t, tier.CI)
	events := map[string]func(*large){
		"a power cut": (*large).restartAll,
		"cleaning": func(w *large) {
			for _, version := range []string{"second", "third", "fourth"} {
				w.writeAll(version)
			}
			w.awaitShortLogs()
		},
		"a split": func(w *large) {
			if _, err := w.store("n1").Split(w.context(), lotsData, 16); err != nil {
				w.t.Fatal(err)
			}
		},
		"a reshard": func(w *large) { w.Reshard(lotsData, fsm.Layout{Shards: 7}) },
		"copies to new disks": func(w *large) {
			for n, node := range []string{"n1", "n2", "n3"} {
				w.Kill(node)
				w.disks[n] = &storetest.Disk{}
				w.Start(node, w.disks[n])
				w.awaitSettled()
			}
		},
		"a copy of what a node has missed": func(w *large) {
			disk := w.Kill("n3")
			pass(3 * time.Second)
			w.put("alice", "missed")
			w.Start("n3", disk)
		},
	}

	for name, event := range events {
		t.Run(name, func(t *testing.T) {
			disks := []*storetest.Disk{{SpareLog: 1}, {SpareLog: 1, IsCached: true}, {SpareLog: 1}}
			withLargeValues(t, disks, func(t *testing.T, w *large) {
				event(w)
				w.awaitSettled()
				w.wantValues()
				if found := w.badValues(); found != 0 {
					t.Errorf("the stores have found %d bad values", found)
				}
				w.wantIntact()
			})
		})
	}
}

// The shards get more writes during their rewrites than their histories keep.
func TestLargeValuesSurviveWritesDuringASlowRewrite(t *testing.T) {
	tier.Require(t, tier.CI)
	withLargeValues(t, []*storetest.Disk{{}}, func(_ *testing.T, w *large) {
		w.disks[0].Spoil("first", storetest.ReadFault{Delay: time.Second})
		w.force("first")
		for round := range 40 {
			for version := range 40 {
				w.put(fmt.Sprint("hot-", round), fmt.Sprint(version)) // no later round replaces a lost version
				pass(2 * time.Millisecond)
			}
			w.put(fmt.Sprint("lot-", 3*round), "second") // old keys at first, and then new ones
			pass(100 * time.Millisecond)
		}

		w.erase("first")
		w.restartAll()
		w.wantIntact()
	})
}

func TestErasedLargeValuesLeaveTheLog(t *testing.T) {
	withLargeValues(t, threeDisks(), func(t *testing.T, w *large) {
		w.put("lot-1", "second")
		w.deleteAlice()
		delete(w.values, "alice")
		w.erase("first")

		for _, disk := range w.disks {
			all := recordsOf(disk)
			for text, isKept := range map[string]bool{markOf("alice"): false, markOf("lot-1") + "first": false, markOf("lot-1") + "second": true} {
				if bytes.Contains(all, []byte(text)) != isKept {
					t.Errorf("the log has %q: %t", text, !isKept)
				}
			}
		}
		w.wantIntact()
	})
}

// A replay goes by the names of entries, and so takes these for values of durable keys.
func TestOrdinaryValuesWithDurableNamesReturnToMemory(t *testing.T) {
	skipWithEveryValue(t)
	withLimits(t, orders, []int64{0}, func(t *testing.T, w limited) {
		const keys = 40
		wantAll := func(when string) {
			t.Helper()
			for n := range keys {
				if v, err := w.store("n1").Get(t.Context(), "orders", fmt.Sprint("v{x}", n)); err != nil || string(v.Value) != value16K {
					t.Fatalf("%s, key %d has %d bytes: %v", when, n, len(v.Value), err)
				}
			}
		}
		w.write("orders", "v{x}", keys, 0)
		before := w.held("n1").Bytes

		disk := w.Kill("n1")
		w.Start("n1", disk)
		wantAll("right after the restart")

		pass(3 * time.Second)
		disk.Spoil("", badSector)
		wantAll("without a disk")
		if after := w.held("n1").Bytes; after != before {
			t.Errorf("the values count as %d bytes, and as %d before the restart", after, before)
		}
	})
}

// watchedAppends is a log that knows its largest append.
type watchedAppends struct {
	*storetest.Disk
	largest *atomic.Int64
}

func (l watchedAppends) Append(records [][]byte) error {
	l.largest.Store(max(l.largest.Load(), int64(len(slices.Concat(records...)))))
	return l.Disk.Append(records)
}

// afterLostLargeValues has a store write large values in an epoch that the cluster then loses. The test starts that store again.
func afterLostLargeValues(t *testing.T, disk *storetest.Disk, test func(*testing.T, *large)) {
	withLots(t, []*storetest.Disk{disk}, func(t *testing.T, l lots) {
		fork := l.State()
		advance(limited{l.World, t})
		l.Start("n1", l.Kill("n1"))
		w := fillWithLargeValues(l, []*storetest.Disk{disk})
		w.Kill("n1")
		w.Close()

		w.World = storetest.New(t, nil)
		defer w.Close()
		w.Replace(fork)
		test(t, w)
	})
}

func TestLargeValuesBeyondMemorySurviveALostHistory(t *testing.T) {
	disk := &storetest.Disk{MemoryLimit: mib}
	afterLostLargeValues(t, disk, func(t *testing.T, w *large) {
		log, before := watchedAppends{disk, new(atomic.Int64)}, disk.Size()
		disk.OpenLog = func() (store.Log, error) { return log, nil }
		w.Start("n1", disk)
		w.awaitSettled()

		if written := disk.Size() - before; written < largeTotal {
			t.Fatalf("the store has written only %d bytes, so it was not rebased", written)
		}
		if largest := log.largest.Load(); largest > largeTotal/2 {
			t.Errorf("%d of %d bytes have waited for the disk at once", largest, largeTotal)
		}
		w.wantIntact()
	})
}
