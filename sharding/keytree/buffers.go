package keytree

import (
	"slices"
	"sync"
)

// buffers recycles the slices that growing leaves give up. As garbage, they would be most of what a restore
// allocates, and leave the surviving leaves scattered over memory that cannot be given back.
type buffers struct {
	// sizes are those of the allocator's classes, and pools has the spare slices of each.
	sizes []int
	pools []sync.Pool
}

var leafBuffers = sync.OnceValue(func() *buffers {
	b := &buffers{}
	for size := 0; size < maxLeaf*maxRecord*(spareShare+1)/spareShare; {
		size = cap(slices.Grow([]byte(nil), size+1))
		b.sizes = append(b.sizes, size)
	}
	b.pools = make([]sync.Pool, len(b.sizes))
	return b
})

// allocate returns an empty slice for records of some size, with spare capacity.
func allocate(size int) []byte {
	b := leafBuffers()
	class, _ := slices.BinarySearch(b.sizes, size+size/spareShare)
	if data, found := b.pools[class].Get().(*[]byte); found {
		return (*data)[:0]
	}
	return make([]byte, 0, b.sizes[class])
}

// recycle takes a slice that no leaf has any more.
func recycle(data []byte) {
	b := leafBuffers()
	if class, found := slices.BinarySearch(b.sizes, cap(data)); found {
		b.pools[class].Put(&data)
	}
}
