package wal

import (
	"slices"
	"sort"
)

// index finds the records of the entries from first up to next. It marks one record in each stride, so its memory is a fixed
// share of the log's size, however small the records are.
type index struct {
	// stride is 0 to mark every record.
	stride      int64
	first, next uint64
	runs        []run
}

// run is entries whose records follow each other in a segment, up to end.
type run struct {
	s     *segment
	first uint64
	end   int64
	marks []mark
}

// mark is a record: its distance from the run's first entry, and its offset in units of the alignment.
type mark struct{ distance, units uint32 }

func (m mark) at() int64 { return int64(m.units) * alignment }

// span is a part of a segment that begins with the record of an entry.
type span struct {
	s       *segment
	first   uint64
	at, end int64
}

func (x *index) isEmpty() bool { return x.first == x.next }

func (x *index) has(entry uint64) bool { return entry >= x.first && entry < x.next }

// add notes the record of the next entry. An empty index begins with any entry.
func (x *index) add(entry uint64, p place) {
	if x.isEmpty() {
		x.first, x.runs = entry, nil
	}
	x.next = entry + 1

	if n := len(x.runs); n == 0 || x.runs[n-1].s != p.s || x.runs[n-1].end != p.at {
		if n > 0 {
			x.runs[n-1].marks = slices.Clone(x.runs[n-1].marks) // frees the spare capacity
		}
		x.runs = append(x.runs, run{s: p.s, first: entry})
	}

	r := &x.runs[len(x.runs)-1]
	r.end = p.at + p.n
	if len(r.marks) == 0 || p.n >= x.stride || p.at-r.marks[len(r.marks)-1].at() >= x.stride {
		r.marks = append(r.marks, mark{uint32(entry - r.first), uint32(p.at / alignment)})
	}
}

// search returns the run and the mark at or before an entry that the index has.
func (x *index) search(entry uint64) (inRun, atMark int) {
	inRun = sort.Search(len(x.runs), func(n int) bool { return x.runs[n].first > entry }) - 1
	r := &x.runs[inRun]
	return inRun, sort.Search(len(r.marks), func(n int) bool { return r.first+uint64(r.marks[n].distance) > entry }) - 1
}

// find returns a span that has an entry's record. It is that record alone, or shorter than two strides.
func (x *index) find(entry uint64) span {
	inRun, atMark := x.search(entry)
	r := &x.runs[inRun]

	found := span{s: r.s, first: r.first + uint64(r.marks[atMark].distance), at: r.marks[atMark].at(), end: r.end}
	if atMark+1 < len(r.marks) {
		found.end = r.marks[atMark+1].at()
	}
	return found
}

// cut drops the entries from one on.
func (x *index) cut(from uint64) {
	if from <= x.first || x.isEmpty() {
		x.next, x.runs = x.first, nil
		return
	}

	inRun, atMark := x.search(from - 1)
	r := &x.runs[inRun]
	r.end = x.find(from - 1).end
	r.marks = r.marks[:atMark+1]
	x.next, x.runs = from, x.runs[:inRun+1]
}

// dropBefore drops the entries before one that the index has.
func (x *index) dropBefore(entry uint64) {
	inRun, _ := x.search(entry)
	x.first, x.runs = entry, slices.Delete(x.runs, 0, inRun)
}

// secondSegment returns the first entry that is not in the oldest segment.
func (x *index) secondSegment() uint64 {
	for _, r := range x.runs {
		if r.s != x.runs[0].s {
			return r.first
		}
	}
	return x.next
}
