package app

import "context"

// NewRoot is for tests of the command tree.
var NewRoot = newRoot

// TuneGC is for tests of the memory that a node holds.
func TuneGC(ctx context.Context, isCopying func() bool, stored func() uint64) {
	tuneGC(ctx, func() storeLoad { return storeLoad{bytes: stored(), isCopying: isCopying()} })
}

// LoadHeadroom is for tests of the bounds of the heap.
var LoadHeadroom = loadHeadroom
