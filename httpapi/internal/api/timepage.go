package api

import (
	"fmt"
	"time"
)

// maxSimultaneous bounds how many items of one time a cursor can skip.
const maxSimultaneous = 1 << 20

// NewestFirst returns a page of items that have a time but no key, and the cursor of the next one. The cursor
// is the time of the last item, and how many items of that time were seen.
//
// fetch returns the newest items before a time, or of all times if that is zero. Items of the same time must
// always come in the same order.
func NewestFirst[T any](p Page, timeOf func(T) time.Time, fetch func(before time.Time, limit int) ([]T, error)) (items []T, next string, err error) {
	var last, before time.Time
	var seen int
	if p.After != "" {
		var nanos int64
		if _, err := fmt.Sscanf(p.After, "%d/%d", &nanos, &seen); err != nil || seen < 1 || seen > maxSimultaneous {
			return nil, "", ErrBadCursor()
		}
		last = time.Unix(0, nanos)
		before = last.Add(time.Nanosecond)
	}

	found, err := fetch(before, seen+p.Limit+1)
	if err != nil {
		return nil, "", err
	}

	start := 0
	for start < min(seen, len(found)) && timeOf(found[start]).Equal(last) {
		start++
	}
	end := start + p.Limit
	if end >= len(found) {
		return found[start:], "", nil
	}

	last, seen = timeOf(found[end-1]), 0
	for _, item := range found[:end] {
		if timeOf(item).Equal(last) {
			seen++
		}
	}
	return found[start:end], CursorOf(fmt.Sprintf("%d/%d", last.UnixNano(), seen)), nil
}

// Latest returns the later of two times.
func Latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
