package app

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"time"
)

// The garbage collector's pace. A node's heap is small and busy when the
// cluster is new, and large and quiet when the state is: a fixed GOGC collects
// the first far too often and doubles the second for nothing. The heap may
// grow by what is allocated in four seconds, within bounds, or by a share of what
// lives, if that is more. The upper bound is 32 MiB until 96 MiB are [marked]. A larger heap
// takes so long to collect that each further such byte adds a byte to the bound. A store with
// values on its disk gets [valuesHeadroom].
const (
	gcHeadroomMin = 2 << 20  // bytes
	gcHeadroomMax = 32 << 20 // bytes
	gcShare       = 25       // percent of the live heap
	gcSeconds     = 4
	gcMemory      = 10 // seconds for which a burst counts: memory that is given back between bursts has to be faulted in again
	gcPercentMax  = 1000
	gcBaseHeap    = 4 << 20  // the runtime scales this by GOGC, and never collects a smaller heap
	gcCheapHeap   = 96 << 20 // bytes
	gcLargeHeap   = 64 << 20 // bytes
	gcLargeDrop   = 16 << 20 // bytes
	gcQuietRate   = 2 << 20  // bytes allocated in a second
	gcEvery       = time.Second
	liveHeap      = "/gc/heap/live:bytes"
	allocated     = "/gc/heap/allocs:bytes"
	collections   = "/gc/cycles/total:gc-cycles"
)

// StoreLoad is what the collector's pace needs to know of a node's store.
type StoreLoad struct {
	// Bytes is what its entries take in memory, and DiskBytes what they take in its log.
	Bytes, DiskBytes uint64
	// IsCopying means that shards are being copied to other nodes.
	IsCopying bool
}

// TuneGC keeps the collector's pace fitting until ctx ends. A GOGC in the
// environment is left alone.
//
// While shards are being copied to other nodes, a large heap may double, so that
// the copies cause no extra collections. That lasts until the next one: all nodes end a move together,
// and would otherwise collect at the same moment.
func TuneGC(ctx context.Context, observe func() StoreLoad) {
	if os.Getenv("GOGC") != "" {
		return
	}
	tick := time.NewTicker(gcEvery)
	defer tick.Stop()
	samples := []metrics.Sample{{Name: liveHeap}, {Name: allocated}, {Name: collections}}
	metrics.Read(samples)
	before := samples[1].Value.Uint64() // what the program's initialization has allocated is no load

	var most uint64         // the largest headroom for a load since memory was given back
	var largest uint64      // the largest live heap since then
	var mostStored uint64   // the most that the store has held since then
	var relaxedUntil uint64 // a number of collections
	rates := make([]uint64, gcMemory)
	last := 0
	for {
		metrics.Read(samples)
		live, total := max(samples[0].Value.Uint64(), gcBaseHeap), samples[1].Value.Uint64()
		rates = append(rates[1:], total-before)
		store := observe()
		mostStored = max(mostStored, store.Bytes)
		work := marked(live, mostStored) // the live heap has dropped entries until the next collection
		forValues := valuesHeadroom(live, store.DiskBytes, slices.Max(rates))
		room := max(LoadHeadroom(work, slices.Max(rates)), forValues)

		cycles := samples[2].Value.Uint64()
		if store.IsCopying {
			relaxedUntil = cycles + 1
		}
		if cycles < relaxedUntil && wouldDelayRequests(work, total-before) {
			room = live
		}

		// Small changes are not worth the pause that SetGCPercent takes.
		if p := int(min(max(room*100/live, gcShare), gcPercentMax)); p < last*9/10 || p > last*5/4 {
			debug.SetGCPercent(p)
			last = p
		}
		// The runtime would take minutes to give back the memory of a load that has ended, or of deleted data.
		most, largest = max(most, room), max(largest, live)
		hasLoadEnded := room < most/2 && most > work*gcShare/100
		hasShrunk := largest > gcLargeHeap && live < largest/2
		hasDropped := mostStored-store.Bytes > max(gcLargeDrop, live/8)
		isBusy := wouldDelayRequests(work, total-before) || (forValues > 0 && total-before > gcQuietRate)
		if (hasLoadEnded || hasShrunk || hasDropped) && !isBusy {
			debug.FreeOSMemory()
			most, largest, mostStored = 0, 0, 0 // the first two were computed from a live heap that may have included the load
		}
		before = total
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// marked returns the size of an ordinary heap that takes as long to collect as a live heap with a store's entries. Those
// have few pointers, so the collector hardly looks at them.
func marked(live, stored uint64) uint64 { return max(live-min(live, stored), live/8) }

// wouldDelayRequests reports whether the heap is large and the node still busy. A forced collection
// then stalls requests for hundreds of milliseconds, on all replicas at once when a copy ends.
func wouldDelayRequests(live, rate uint64) bool { return live > gcLargeHeap && rate > gcQuietRate }

// LoadHeadroom returns by how many bytes a load may grow a live heap, given the bytes allocated
// in the last second.
func LoadHeadroom(live, rate uint64) uint64 {
	bound := gcHeadroomMax + max(live, gcCheapHeap) - gcCheapHeap
	return min(max(gcSeconds*rate, gcHeadroomMin), bound)
}

// valuesHeadroom is [LoadHeadroom] for a store whose values are mostly on its disk, and 0 for any other. Each of those
// large values passes through the heap several times, so a load may double that, within Go's memory limit.
func valuesHeadroom(live, onDisk, rate uint64) uint64 {
	return min(gcSeconds*rate, live, onDisk-min(onDisk, 2*live))
}
