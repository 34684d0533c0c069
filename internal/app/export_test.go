package app

// NewRoot is for tests of the command tree.
var NewRoot = newRoot

// TuneGC is for tests of the memory that a node holds.
var TuneGC = tuneGC

// LoadHeadroom is for tests of the bounds of the heap.
var LoadHeadroom = loadHeadroom
