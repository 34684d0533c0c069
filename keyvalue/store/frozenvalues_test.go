package store_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// shardsReader freezes shards of n1, calls meanwhile, and passes on their entries. It frees them before it returns.
type shardsReader func(w *large, meanwhile func(), take func(*store.Entry)) error

var shardsReaders = map[string]shardsReader{"a backup": readByCut, "an export": readByCursors, "a job": readFrozen}

func eachEntry(take func(*store.Entry)) func([]*store.Entry) error {
	return func(page []*store.Entry) error {
		for _, e := range page {
			take(e)
		}
		return nil
	}
}

func readByCut(w *large, meanwhile func(), take func(*store.Entry)) error {
	k := w.keyspace(lotsData)
	cuts, err := w.store("n1").Turns().Cut(w.t.Context(), k)
	if err != nil {
		return err
	}
	defer cuts[0].Close()

	meanwhile()
	for n := range k.Shards {
		if err := cuts[0].ReadShard(w.t.Context(), n, eachEntry(take)); err != nil {
			return err
		}
	}
	return nil
}

// readByCursors begins each shard within the first page of the one before it, so that all are frozen at once.
func readByCursors(w *large, meanwhile func(), take func(*store.Entry)) error {
	k := w.keyspace(lotsData)
	var readFrom func(shard int) error
	readFrom = func(shard int) error {
		if shard == k.Shards {
			meanwhile()
			return nil
		}

		isFirst := true
		return w.store("n1").ReadShard(w.t.Context(), k, shard, "", func(page []*store.Entry) error {
			_ = eachEntry(take)(page)
			if !isFirst {
				return nil
			}
			isFirst = false
			return readFrom(shard + 1)
		})
	}
	return readFrom(0)
}

func readFrozen(w *large, meanwhile func(), take func(*store.Entry)) error {
	k := w.keyspace(lotsData)
	list, _, err := w.store("n1").Freeze(w.t.Context(), k.ID, 0, k.Shards, 0, 1, 2, 3)
	if err != nil {
		return err
	}
	for _, f := range list {
		defer f.Close()
	}

	meanwhile()
	for _, f := range list {
		f.Scan("", func(e *store.Entry) bool {
			take(e)
			return true
		})
		if f.Err() != nil {
			return f.Err()
		}
	}
	return nil
}

// readValues returns the values that a reader has got, by key.
func (w *large) readValues(read shardsReader, meanwhile func()) (map[string]string, error) {
	values := map[string]string{}
	err := read(w, meanwhile, func(e *store.Entry) {
		key, _ := entries.RoleOf(e.Key)
		if strings.HasSuffix(e.Key, "text") {
			values[key] = e.Value
		}
	})
	return values, err
}

// makeGarbage overwrites all values until the cleaner wants to drop the first ones.
func (w *large) makeGarbage() {
	for _, version := range []string{"second", "third"} {
		w.writeAll(version)
	}
	pass(5 * time.Second)
}

func forEachShardsReader(t *testing.T, test func(t *testing.T, w *large, read shardsReader)) {
	for name, read := range shardsReaders {
		t.Run(name, func(t *testing.T) {
			disk := &storetest.Disk{SpareLog: 1, FreeBytes: new(atomic.Int64)}
			disk.FreeBytes.Store(1 << 40)
			withLargeValues(t, []*storetest.Disk{disk}, func(t *testing.T, w *large) { test(t, w, read) })
		})
	}
}

func TestFrozenLargeValuesHoldTheLog(t *testing.T) {
	forEachShardsReader(t, func(t *testing.T, w *large, read shardsReader) {
		disk, frozen := w.disks[0], maps.Clone(w.values)
		got, err := w.readValues(read, func() {
			w.makeGarbage()
			before := disk.Size()
			w.wantWaiting("first", "n1", "a backup")
			pass(30 * time.Second)
			if grown := disk.Size() - before; grown > largeBytes {
				t.Errorf("the log has grown by %d bytes without a write", grown)
			}
		})
		if err != nil || !maps.Equal(got, frozen) {
			t.Errorf("the reader has got %d values, which may be wrong: %v", len(got), err)
		}

		w.awaitShortLogs()
		w.wantIntact()
	})
}

func TestFrozenLargeValuesGiveWayToAPressedDisk(t *testing.T) {
	forEachShardsReader(t, func(t *testing.T, w *large, read shardsReader) {
		frozen := maps.Clone(w.values)
		got, err := w.readValues(read, func() {
			w.makeGarbage()
			w.disks[0].FreeBytes.Store(90 * mib)
			w.awaitShortLogs()
		})

		missing := missingSpace(t, err)
		if isBackup := strings.HasSuffix(t.Name(), "backup"); isBackup != (fsm.KindOf(err) == turns.CutLost) {
			t.Errorf("the error has the kind %s", fsm.KindOf(err))
		}
		for key, value := range got {
			if value != frozen[key] {
				t.Errorf("the reader has got %.40q for %s", value, key)
			}
		}
		if found := w.badValues(); found != 0 {
			t.Errorf("the store has taken %d dropped values for bad ones", found)
		}
		w.wantIntact()

		// The disk lacked about 10 MiB. It reports the same free space after a trim, so the dropped records count as well.
		if missing < 10*mib+2*largeTotal || missing > 10*mib+6*largeTotal {
			t.Errorf("%d MiB are said to be missing", missing/mib)
		}
		w.disks[0].FreeBytes.Store(90*mib + missing)
		frozen = maps.Clone(w.values)
		if got, err := w.readValues(read, w.makeGarbage); err != nil || !maps.Equal(got, frozen) {
			t.Errorf("with that space, the reader has got %d values, which may be wrong: %v", len(got), err)
		}
	})
}

// missingSpace returns the bytes that n1 lacks according to an error.
func missingSpace(t *testing.T, err error) int64 {
	t.Helper()
	match := regexp.MustCompile(`n1.* lacks at least (\d+) MiB`).FindStringSubmatch(fmt.Sprint(err))
	if match == nil {
		t.Fatalf("the error names no node and no space: %v", err)
	}

	mebibytes, _ := strconv.ParseInt(match[1], 10, 64)
	return mebibytes * mib
}

func TestFrozenLargeValueThatIsLostFailsItsReader(t *testing.T) {
	forEachShardsReader(t, func(t *testing.T, w *large, read shardsReader) {
		w.disks[0].Spoil(markOf("alice"), flippedBit)
		got, err := w.readValues(read, func() {})

		if _, hasAlice := got["alice"]; hasAlice || !isLostValue(err) {
			t.Errorf("the reader has got %q: %v", slices.Sorted(maps.Keys(got)), err)
		}
	})
}

func TestCopyOfLargeValuesHoldsTheLogUnlessTheDiskIsPressed(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, isPressed := range map[string]bool{"free": false, "pressed": true} {
		t.Run(name, func(t *testing.T) {
			disk := &storetest.Disk{SpareLog: 1, FreeBytes: new(atomic.Int64)}
			disk.FreeBytes.Store(1 << 40)
			withLargeValues(t, []*storetest.Disk{disk}, func(t *testing.T, w *large) {
				stuck := make(chan struct{})
				resume := sync.OnceFunc(func() { close(stuck) })
				defer resume()
				w.Nodes()["n1"].Transfer.Store(new(func(bytes int) {
					if bytes > largeBytes {
						<-stuck
					}
				}))
				_, frozenAt := disk.Bounds()
				w.disks = append(w.disks, &storetest.Disk{})
				w.Start("n2", w.disks[1])
				pass(time.Second)

				w.makeGarbage()
				w.makeGarbage()
				if isPressed {
					disk.FreeBytes.Store(90 * mib)
				}
				w.force("first")
				pass(10 * time.Second)
				if first, _ := disk.Bounds(); (first > frozenAt) != isPressed {
					t.Errorf("the copy has begun at record %d, and the log begins at %d", frozenAt, first)
				}

				disk.FreeBytes.Store(1 << 40)
				resume()
				w.awaitSettled()
				w.wantIntact()
			})
		})
	}
}
