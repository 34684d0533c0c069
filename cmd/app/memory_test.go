package app_test

import (
	"context"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cmd/app"
)

// ranInOwnProcess runs a test again in a new process, and reports false in that process. These tests depend on the size of
// the heap, and Cobra never frees the command trees that other tests have built.
func ranInOwnProcess(t *testing.T) bool {
	t.Helper()
	const mark = "TEST_HAS_OWN_HEAP"
	if os.Getenv(mark) != "" {
		return false
	}

	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), mark+"=1", "GOGC=")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
	return true
}

func storesNothing() app.StoreLoad { return app.StoreLoad{} }

// TestMemoryIsGivenBackAfterALoad wants one forced collection, and none while the node rests.
func TestMemoryIsGivenBackAfterALoad(t *testing.T) {
	if ranInOwnProcess(t) {
		return
	}

	debug.SetGCPercent(-1)
	const load = 48 << 20
	var before, after runtime.MemStats
	synctest.Test(t, func(t *testing.T) {
		debug.FreeOSMemory()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		loaded := make(chan struct{})
		time.AfterFunc(time.Second/2, func() {
			runtime.KeepAlive(make([]byte, load))
			runtime.ReadMemStats(&before)
			close(loaded)
		})
		app.TuneGC(ctx, storesNothing)
		<-loaded
		runtime.ReadMemStats(&after)
	})
	if forced := after.NumForcedGC - before.NumForcedGC; forced != 1 || after.HeapReleased < before.HeapReleased+load/2 {
		t.Errorf("%d forced collections; %d bytes were given back before them and %d after", forced, before.HeapReleased, after.HeapReleased)
	}
}

func TestALargeHeapIsGivenBackOnlyAtRest(t *testing.T) {
	if ranInOwnProcess(t) {
		return
	}

	debug.SetGCPercent(-1)
	data := make([]byte, 80<<20)
	defer runtime.KeepAlive(data)

	synctest.Test(t, func(t *testing.T) {
		runtime.GC()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go app.TuneGC(ctx, storesNothing)
		<-time.After(time.Second / 2) // in virtual time

		forcedAfter := func(mibPerSecond ...int) uint32 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			for _, mib := range mibPerSecond {
				runtime.KeepAlive(make([]byte, mib<<20))
				<-time.After(time.Second)
			}
			runtime.ReadMemStats(&after)
			return after.NumForcedGC - before.NumForcedGC
		}

		if forced := forcedAfter(20, 4, 4); forced != 0 {
			t.Errorf("%d forced collections while a lighter load went on", forced)
		}
		if forced := forcedAfter(0, 0, 20, 0, 0); forced != 0 {
			t.Errorf("%d forced collections between two bursts", forced)
		}
		if forced := forcedAfter(make([]int, 11)...); forced != 1 {
			t.Errorf("%d forced collections at rest, want 1", forced)
		}
	})
}

func TestMemoryOfDeletedDataIsGivenBack(t *testing.T) {
	if ranInOwnProcess(t) {
		return
	}

	debug.SetGCPercent(-1)

	synctest.Test(t, func(t *testing.T) {
		data := make([]byte, 80<<20)
		runtime.GC()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go app.TuneGC(ctx, storesNothing)
		<-time.After(time.Second / 2) // in virtual time
		runtime.KeepAlive(data)
		runtime.GC()

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		<-time.After(time.Minute)
		runtime.ReadMemStats(&after)
		if forced := after.NumForcedGC - before.NumForcedGC; forced != 1 {
			t.Errorf("%d forced collections after the heap has shrunk, want 1", forced)
		}
	})
}

// A restore drops the old keyspace without allocating anything, so no collection would follow.
func TestMemoryOfADroppedKeyspaceIsGivenBack(t *testing.T) {
	if ranInOwnProcess(t) {
		return
	}

	debug.SetGCPercent(-1)
	const size = 80 << 20

	synctest.Test(t, func(t *testing.T) {
		old, restored := make([]byte, size), make([]byte, size)
		defer runtime.KeepAlive(restored)
		var stored atomic.Uint64
		stored.Store(2 * size)
		runtime.GC()

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go app.TuneGC(ctx, func() app.StoreLoad { return app.StoreLoad{Bytes: stored.Load()} })
		<-time.After(time.Second / 2) // in virtual time
		runtime.KeepAlive(old)
		stored.Store(size)

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range 3 { // a busy node
			runtime.KeepAlive(make([]byte, 3<<20))
			<-time.After(time.Second)
		}
		runtime.ReadMemStats(&after)
		if forced := after.NumForcedGC - before.NumForcedGC; forced != 1 || after.HeapAlloc > size*5/4 {
			t.Errorf("%d forced collections, and the heap has %d MiB", forced, after.HeapAlloc>>20)
		}
	})
}

// TestHeadroomUnderLoad allocates more in a second than any of the heaps may grow by.
func TestHeadroomUnderLoad(t *testing.T) {
	for liveMiB, wantMiB := range map[uint64]uint64{8: 32, 80: 32, 96: 32, 128: 64, 1024: 960} {
		if got := app.LoadHeadroom(liveMiB<<20, 1<<30) >> 20; got != wantMiB {
			t.Errorf("a heap of %d MiB may grow by %d MiB, want %d", liveMiB, got, wantMiB)
		}
	}
}

func TestALoadOnValuesOnDiskMayDoubleTheHeap(t *testing.T) {
	if ranInOwnProcess(t) {
		return
	}

	debug.SetGCPercent(-1)
	data := make([]byte, 50<<20)
	defer runtime.KeepAlive(data)

	synctest.Test(t, func(t *testing.T) {
		runtime.GC()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var onDisk atomic.Uint64
		go app.TuneGC(ctx, func() app.StoreLoad { return app.StoreLoad{DiskBytes: onDisk.Load()} })
		<-time.After(time.Second / 2) // in virtual time

		// load returns by how much the heap may grow after some seconds, and the forced collections so far.
		load := func(seconds, mibPerSecond int) (percent, forced uint64) {
			for range seconds {
				for range mibPerSecond {
					runtime.KeepAlive(make([]byte, 1<<20))
				}
				<-time.After(time.Second)
			}
			samples := []metrics.Sample{{Name: "/gc/gogc:percent"}, {Name: "/gc/cycles/forced:gc-cycles"}}
			metrics.Read(samples)
			return samples[0].Value.Uint64(), samples[1].Value.Uint64()
		}

		onDisk.Store(50 << 20)
		percent, before := load(2, 30)
		if percent > 70 {
			t.Errorf("with all values in memory, the heap may grow by %d %%", percent)
		}
		onDisk.Store(1 << 30)
		if percent, _ := load(2, 30); percent != 100 {
			t.Errorf("with most values on disk, the heap may grow by %d %%", percent)
		}
		if _, forced := load(15, 4); forced != before {
			t.Errorf("%d forced collections while a lighter load went on", forced-before)
		}
		if percent, forced := load(15, 0); percent > 35 || forced == before {
			t.Errorf("at rest, the heap may grow by %d %%, after %d forced collections", percent, forced-before)
		}
	})
}

func TestALargeHeapMayDoubleDuringCopies(t *testing.T) {
	if ranInOwnProcess(t) {
		return
	}

	debug.SetGCPercent(-1)
	data := make([]byte, 80<<20)
	defer runtime.KeepAlive(data)

	synctest.Test(t, func(t *testing.T) {
		runtime.GC()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var isCopying atomic.Bool
		go app.TuneGC(ctx, func() app.StoreLoad { return app.StoreLoad{IsCopying: isCopying.Load()} })
		<-time.After(time.Second / 2) // in virtual time

		expect := func(when string, wantDoubles bool) {
			runtime.KeepAlive(make([]byte, 3<<20))
			<-time.After(time.Second)

			percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
			metrics.Read(percent)
			if got := percent[0].Value.Uint64(); (got == 100) != wantDoubles {
				t.Errorf("%s, the heap may grow by %d %%", when, got)
			}
		}

		expect("before the copies", false)
		isCopying.Store(true)
		expect("during the copies", true)
		isCopying.Store(false)
		expect("after the copies", true)
		runtime.GC()
		expect("after the next collection", false)
	})
}
