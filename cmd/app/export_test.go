package app

import "context"

// NewRoot is for tests of the command tree.
var NewRoot = newRoot

// TuneGC is for tests of the memory that a node holds.
func TuneGC(ctx context.Context, isCopying func() bool, stored func() uint64) {
	tuneGC(ctx, func() storeLoad { return storeLoad{bytes: stored(), isCopying: isCopying()} })
}

// TuneGCOnDisk is TuneGC for a store that has so many bytes in its log.
func TuneGCOnDisk(ctx context.Context, onDisk func() uint64) {
	tuneGC(ctx, func() storeLoad { return storeLoad{diskBytes: onDisk()} })
}

// LoadHeadroom is for tests of the bounds of the heap.
var LoadHeadroom = loadHeadroom
