package store

import (
	"slices"
	"sync"
)

// maxScratch is the length of the longest slice that is kept for reuse.
const maxScratch = 256

// scratch lends slices for the time of one call. Allocating them would be most of the garbage that a request makes.
type scratch[T any] struct{ pool sync.Pool }

// What a list of requests needs on its way.
var (
	commandScratch scratch[commandRequest]
	listScratch    scratch[*request]
	replyScratch   scratch[reply]
	begunScratch   scratch[begun]
)

// borrow returns n zero values.
func (s *scratch[T]) borrow(n int) *[]T {
	items, found := s.pool.Get().(*[]T)
	if !found {
		items = new([]T)
	}

	*items = slices.Grow(*items, n)[:n]
	return items
}

// release takes a slice back. Nothing may point into it any more.
func (s *scratch[T]) release(items *[]T) {
	if cap(*items) > maxScratch {
		return
	}

	clear(*items)
	*items = (*items)[:0]
	s.pool.Put(items)
}
