package store_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// json128K makes 8 keys take a little more than one MiB.
var json128K = `"` + strings.Repeat("x", 128<<10) + `"`

// boundedDisk is a disk whose log takes from its free space.
type boundedDisk struct {
	*storetest.Disk
	total *atomic.Int64
}

func (d boundedDisk) Free() (int64, error) { return d.total.Load() - d.Size(), nil }

// diskFor returns the size of a disk whose limit is so many MiB.
func diskFor(limitMiB int64) int64 { return 48*mib + limitMiB*mib*5/2 }

// withDiskLimits runs a test on nodes with 2 MiB of memory. It can resize their disks.
func withDiskLimits(t *testing.T, limitsMiB []int64, test func(*testing.T, lots, []*atomic.Int64)) {
	var disks []*storetest.Disk
	var totals []*atomic.Int64
	for _, limit := range limitsMiB {
		disk := boundedDisk{&storetest.Disk{MemoryLimit: 2 * mib}, &atomic.Int64{}}
		disk.total.Store(diskFor(limit))
		disk.OpenLog = func() (store.Log, error) { return disk, nil }
		disks, totals = append(disks, disk.Disk), append(totals, disk.total)
	}
	withLots(t, disks, func(t *testing.T, w lots) { test(t, w, totals) })
}

// addLargeKeys writes the keys k0, k1 and so on, and returns how many were accepted.
func (w lots) addLargeKeys(most int) (int, error) {
	for n := range most {
		pass(5 * time.Millisecond)
		if _, err := w.update("n1", fmt.Sprint("k", n), set(0, "a", json128K)); err != nil {
			return n, err
		}
	}
	return most, nil
}

func wantRefusal(t *testing.T, what string, err error, text string) {
	t.Helper()
	if !store.IsOutOfMemory(err) || !strings.Contains(err.Error(), text) {
		t.Errorf("%s: got %v, want a refusal with %q", what, err, text)
	}
}

func TestOneGroupCannotFillTheDisk(t *testing.T) {
	withDiskLimits(t, []int64{24, 24, 24}, func(t *testing.T, w lots, _ []*atomic.Int64) {
		w.Must(fsm.PutKeyspace{Keyspace: kinds["disk"]})
		count, err := w.addLargeKeys(400)
		wantRefusal(t, "the fill", err, "its limit is 24 MiB of data, and keyspace lots-data takes")
		if count < 23*8 || count > 28*8 {
			t.Errorf("%d values of 128 KiB were accepted", count)
		}

		pass(5 * time.Second)
		if w.Nodes()["n1"].Store.DiskIsFull() {
			t.Error("the disk is full")
		}
		putAll(t, w.World, "n1", "orders", 10)
		w.must(w.update("n1", "small", set(0, "a", "1")))
		w.must(w.update("n1", "k0", set(0, "a", strings.ToUpper(json128K))))

		for n := range count / 2 {
			w.must(w.update("n1", fmt.Sprint("k", n), set(0, "a", "1")))
		}
		pass(3 * time.Second)
		w.must(w.update("n1", "new", set(0, "a", json128K)))
	})
}

func TestDiskLimitNeedsMinInSync(t *testing.T) {
	withDiskLimits(t, []int64{100, 100, 100}, func(t *testing.T, w lots, totals []*atomic.Int64) {
		if _, err := w.addLargeKeys(48); err != nil {
			t.Fatal(err)
		}

		totals[0].Store(diskFor(5))
		pass(3 * time.Second)
		w.must(w.update("n1", "one", set(0, "a", json128K)))

		totals[1].Store(diskFor(5))
		pass(3 * time.Second)
		_, err := w.update("n1", "two", set(0, "a", json128K))
		wantRefusal(t, "with two disks at their limits", err, "large values")
	})
}

func TestSmallGroupUsesTheDisksReserve(t *testing.T) {
	withDiskLimits(t, []int64{100, 100, 100}, func(t *testing.T, w lots, totals []*atomic.Int64) {
		w.Must(fsm.PutKeyspace{Keyspace: kinds["disk"]})
		putAll(t, w.World, "n1", "orders", 1)
		limited{w.World, t}.write("orders", "k", 96, 0)
		pass(2 * time.Second)

		own, _ := w.Nodes()["n1"].Store.LocalUsage()
		for _, total := range totals {
			total.Store(48*mib + own.DiskBytes*5/2 - 1000)
		}
		pass(3 * time.Second)

		w.must(w.update("n1", "first", set(0, "a", json128K)))
		pass(3 * time.Second)
		_, err := w.update("n1", "second", set(0, "a", json128K))
		wantRefusal(t, "past the reserve", err, "keyspace orders takes")
	})
}

func TestEstimatesKnowTheDisk(t *testing.T) {
	withDiskLimits(t, []int64{24, 24, 24}, func(t *testing.T, w lots, totals []*atomic.Int64) {
		if _, err := w.addLargeKeys(64); err != nil {
			t.Fatal(err)
		}
		s, data := w.Nodes()["n1"].Store, w.keyspace(lotsData)

		u := limited{w.World, t}.usage(lotsData)
		if u.DiskOnly < 8*mib-64<<10 || u.Bytes-u.DiskOnly > 64<<10 || u.Limit < 23*mib || u.Limit > 25*mib || u.HeldOnDisk["n2"] < 8*mib {
			t.Errorf("the usage is %+v", u)
		}
		if r := s.NodeMemory(t.Context(), w.State())["n2"]; r.DiskLimit != 24*mib || r.DiskBytes < 8*mib || len(r.DiskShards[lotsData]) != 4 {
			t.Errorf("the report for plans is %+v", r)
		}

		if err := s.CheckFits(t.Context(), store.Need{Keyspace: data, Keys: 1000, Bytes: 15 * mib}); err != nil {
			t.Errorf("a restore that fits: %v", err)
		}
		wantRefusal(t, "too many bytes", s.CheckFits(t.Context(), store.Need{Keyspace: data, Keys: 1000, Bytes: 17 * mib}), "limit of its disk")
		wantRefusal(t, "too many values", s.CheckFits(t.Context(), store.Need{Keyspace: data, Keys: 30_000, Bytes: 12 * mib}), "MiB for keys and values")
		wantRefusal(t, "an ordinary keyspace", s.CheckFits(t.Context(), store.Need{Keyspace: &fsm.Keyspace{}, Keys: 1000, Bytes: 15 * mib}), "MiB for keys and values")

		totals[2].Store(diskFor(15))
		_, err := s.BeginReshard(t.Context(), data, fsm.Layout{Strategy: data.Strategy, Shards: 7})
		wantRefusal(t, "a reshard", err, "limit of its disk")

		totals[2].Store(diskFor(24))
		estimate, err := s.EstimateReshard(t.Context(), data, fsm.Layout{Strategy: data.Strategy, Shards: 7})
		if err := errors.Join(err, estimate.Refusal, s.CheckReshardsFit(t.Context(), w.State(), estimate.NodeBytes, nil)); err != nil {
			t.Fatal(err)
		}
		w.Reshard(lotsData, fsm.Layout{Shards: 7})
	})
}

func TestPlansKeepToTheDisksLimit(t *testing.T) {
	withDiskLimits(t, []int64{24, 24, 24}, func(t *testing.T, w lots, _ []*atomic.Int64) {
		if _, err := w.addLargeKeys(64); err != nil {
			t.Fatal(err)
		}
		small := boundedDisk{&storetest.Disk{}, &atomic.Int64{}}
		small.total.Store(diskFor(4))
		small.OpenLog = func() (store.Log, error) { return small, nil }
		n4 := w.Start("n4", small.Disk)
		pass(time.Minute)

		if own, _ := n4.Store.LocalUsage(); own.DiskBytes == 0 || own.DiskBytes > own.DiskLimit {
			t.Errorf("the new node has %+v", own)
		}
	})
}

// tiringDisk is a bounded disk whose writes fail while its log has a size, as if the power went at that moment.
type tiringDisk struct {
	boundedDisk
	failsAt *atomic.Int64
}

func (d tiringDisk) Append(records [][]byte) error {
	if size := d.failsAt.Load(); size != 0 && d.Size() >= size {
		d.failsAt.Store(0)
		return errors.New("the power has gone")
	}
	return d.Disk.Append(records)
}

func TestAShortDiskDoesNotGrowWhileNoShardCanBeRewritten(t *testing.T) {
	tier.Require(t, tier.CI)
	const live = 16 * mib
	disk := boundedDisk{&storetest.Disk{SpareLog: 64 * mib}, &atomic.Int64{}}
	disk.total.Store(1000 * mib)
	disk.OpenLog = func() (store.Log, error) { return disk, nil }

	withLots(t, []*storetest.Disk{disk.Disk}, func(t *testing.T, w lots) {
		w.must(w.update("n1", "first", set(0, "a", strings.ToUpper(json128K))))
		for _, letter := range []string{"a", "b", "c", "d"} {
			for n := range live / len(json128K) {
				w.must(w.update("n1", fmt.Sprint("k", n), set(0, "a", strings.ReplaceAll(json128K, "x", letter))))
			}
		}
		defer disk.Spoil("XXXX", flippedBit)()
		disk.total.Store(disk.Size() + live + 50*mib)
		pass(time.Minute)

		_, before := disk.Bounds()
		pass(time.Minute)
		if _, last := disk.Bounds(); last != before {
			t.Errorf("the log has got %d records without a write", last-before)
		}
	})
}

func TestAnInterruptedRewriteOfLargeValuesResumes(t *testing.T) {
	tier.Require(t, tier.CI)
	const live = 64 * mib
	for name, garbage := range map[string]int{"an erasure": 0, "a compaction": 5 * live / 8} {
		t.Run(name, func(t *testing.T) {
			disk := tiringDisk{boundedDisk{&storetest.Disk{MemoryLimit: 8 * mib}, &atomic.Int64{}}, &atomic.Int64{}}
			disk.total.Store(1000 * mib)
			disk.OpenLog = func() (store.Log, error) { return disk, nil }

			withLots(t, []*storetest.Disk{disk.Disk}, func(t *testing.T, w lots) {
				for n := range live / len(json128K) {
					w.must(w.update("n1", fmt.Sprint("k", n), set(0, "a", strings.ToUpper(json128K))))
				}
				if _, err := w.addLargeKeys(garbage / len(json128K)); err != nil {
					t.Fatal(err)
				}

				// Once most shards are written again, less is free than all of them take.
				size := disk.Size()
				disk.failsAt.Store(size + 15*live/16)
				disk.total.Store(size + live + 57*mib)
				if garbage == 0 {
					erasing{w, []*storetest.Disk{disk.Disk}}.force("once")
				}
				w.Until("the rewrite is interrupted", func() bool { return disk.failsAt.Load() == 0 })

				pass(time.Minute)
				if isFull := w.Nodes()["n1"].Store.DiskIsFull(); isFull || disk.Size() > 3*live/2 {
					t.Errorf("the log has %d MiB, and the store is full: %v", disk.Size()/mib, isFull)
				}
			})
		})
	}
}
