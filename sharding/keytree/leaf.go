package keytree

import (
	"slices"
	"strings"
)

// spareShare says how much capacity a leaf gets beyond its records: a sixteenth, and what the allocator rounds up.
const spareShare = 16

// leaf is a run of entries. Their records lie in data in any order, so a write moves no other record. It is searched by
// its heads, which lie side by side: comparing with a key itself costs a cache miss.
type leaf struct {
	owner *owner
	// prefix is what all keys begin with. It need not be the longest such text.
	prefix string
	data   []byte
	// large has the keys and values that are not packed. An unused place is zero.
	large []text
	// soonest has the earliest deadline of each [Kind].
	soonest [kinds]int64
	// count is the number of entries, including the tombstones. garbage is how many bytes of data belong to none.
	count, tombstones int16
	garbage           int32

	// heads and offsets are in the order of the keys. A head is the four bytes of a key after the prefix. Heads never
	// fall, but neighbors may be equal.
	heads   [maxLeaf]uint32
	offsets [maxLeaf]uint16
}

type text struct{ key, value string }

// run is the entries of a leaf from one place up to another.
type run struct {
	leaf     *leaf
	from, to int
}

func (l *leaf) all() run { return run{l, 0, l.len()} }

func (r run) countValues() int {
	count := r.to - r.from
	if r.leaf.tombstones == 0 || r == r.leaf.all() {
		return count - int(r.leaf.tombstones)
	}

	for at := r.from; at < r.to; at++ {
		if r.leaf.ref(at).Deleted() {
			count--
		}
	}
	return count
}

func (r run) measureValues() (bytes int) {
	if isPlain := r == r.leaf.all() && r.leaf.soonest[Tombstones] == never && len(r.leaf.large) == 0; isPlain {
		return r.leaf.used()
	}

	for at := r.from; at < r.to; at++ {
		ref := r.leaf.ref(at)
		if ref.Deleted() {
			continue
		}

		bytes += ref.record().size()
		if ref.record().has(isLarge) {
			bytes += ref.Length()
		}
	}
	return bytes
}

// newLeaf returns a leaf with the entries of runs, which are in order and not all empty.
func newLeaf(o *owner, runs ...run) *leaf {
	size := 0
	for _, r := range runs {
		for at := r.from; at < r.to; at++ {
			size += r.leaf.ref(at).record().size()
		}
	}

	l := &leaf{owner: o, data: allocate(size)}
	for _, r := range runs {
		l.adopt(r)
	}
	l.findPrefix()
	l.findSoonest()
	return l
}

// adopt appends the records of a run, and leaves their heads to the caller.
func (l *leaf) adopt(r run) {
	for at := r.from; at < r.to; at++ {
		rec, offset := r.leaf.ref(at).record(), len(l.data)
		l.data = append(l.data, rec[:rec.size()]...)
		l.offsets[l.count] = uint16(offset)
		l.count++

		if rec.has(isDeleted) {
			l.tombstones++
		}
		if rec.has(isLarge) {
			record(l.data[offset:]).setLargeIndex(len(l.large))
			l.large = append(l.large, r.leaf.large[rec.largeIndex()])
		}
	}
}

// repack moves the records to a new slice that has no garbage, and capacity for some more bytes.
func (l *leaf) repack(more int) {
	defer recycle(l.data)
	data := allocate(l.used() + more)
	if l.garbage == 0 {
		l.data = append(data, l.data...)
		return
	}

	old := *l
	l.data, l.large, l.count, l.tombstones, l.garbage = data, nil, 0, 0, 0
	l.adopt(old.all())
}

// shrink gives memory back once the records fill less than three quarters of it.
func (l *leaf) shrink() {
	const notWorthIt = 64 // bytes
	if cap(l.data) > l.used()*4/3+notWorthIt {
		l.repack(0)
	}
}

func (l *leaf) len() int { return int(l.count) }

func (l *leaf) used() int { return len(l.data) - int(l.garbage) }

func (l *leaf) ref(at int) Ref { return Ref{l, l.offsets[at]} }

// findPrefix computes the prefix and the heads.
func (l *leaf) findPrefix() {
	first, last := l.ref(0).Key(), l.ref(l.len()-1).Key()
	shared := 0
	for shared < min(len(first), len(last)) && first[shared] == last[shared] {
		shared++
	}

	l.prefix = strings.Clone(first[:shared]) // a key may share its allocation with a large value
	for at := range l.len() {
		l.heads[at] = l.ref(at).head(shared)
	}
}

// search returns where a key is, or where it would be inserted.
func (l *leaf) search(key string) (at int, found bool) {
	rest, hasPrefix := strings.CutPrefix(key, l.prefix)
	if !hasPrefix {
		if key < l.prefix {
			return 0, false
		}
		return l.len(), false
	}

	wanted := head(rest)
	from, _ := slices.BinarySearch(l.heads[:l.count], wanted)
	to := from
	for to < l.len() && l.heads[to] == wanted {
		to++
	}

	for from < to {
		middle := (from + to) / 2
		switch order := l.ref(middle).compare(key); {
		case order == 0:
			return middle, true
		case order < 0:
			from = middle + 1
		default:
			to = middle
		}
	}
	return from, false
}

// insert adds an entry at the place that search has returned.
func (l *leaf) insert(at int, e *Entry) {
	var buffer [maxRecord]byte
	rec := appendRecord(buffer[:0], e, 0)
	if len(l.data)+len(rec) > cap(l.data) {
		l.repack(len(rec))
	}

	copy(l.heads[at+1:], l.heads[at:l.count])
	copy(l.offsets[at+1:], l.offsets[at:l.count])
	l.count++
	l.offsets[at] = uint16(len(l.data))
	l.data = append(l.data, rec...)
	l.complete(at, e)

	if rest, hasPrefix := strings.CutPrefix(e.Key, l.prefix); hasPrefix {
		l.heads[at] = head(rest)
	} else {
		l.findPrefix()
	}
}

// replace puts an entry in the place of the one with the same key. Its record overwrites the old one if it fits.
func (l *leaf) replace(at int, e *Entry) {
	var buffer [maxRecord]byte
	rec, old := appendRecord(buffer[:0], e, 0), l.ref(at).record()
	if len(rec) > old.size() {
		l.remove(at)
		l.insert(at, e)
		return
	}

	wasSoonest := l.release(at)
	l.garbage -= int32(len(rec))
	copy(old, rec)
	l.complete(at, e)
	if wasSoonest {
		l.findSoonest()
	}
}

// complete notes the large text, the deadline and the deletion of an entry whose record is in its place.
func (l *leaf) complete(at int, e *Entry) {
	l.noteDeadline(l.ref(at))
	if e.Deleted {
		l.tombstones++
	}
	if !e.isLarge() {
		return
	}

	index := slices.Index(l.large, text{})
	if index < 0 {
		index = len(l.large)
		l.large = append(l.large, text{})
	}
	l.large[index] = text{e.Key, e.Value}
	l.ref(at).record().setLargeIndex(index)
}

func (l *leaf) remove(at int) {
	wasSoonest := l.release(at)
	copy(l.heads[at:], l.heads[at+1:l.count])
	copy(l.offsets[at:], l.offsets[at+1:l.count])
	l.count--

	if wasSoonest {
		l.findSoonest()
	}
}

// release makes an entry's record garbage, and reports whether it had one of the soonest deadlines.
func (l *leaf) release(at int) (wasSoonest bool) {
	rec := l.ref(at).record()
	l.garbage += int32(rec.size())
	if rec.has(isDeleted) {
		l.tombstones--
	}
	if rec.has(isLarge) {
		l.large[rec.largeIndex()] = text{}
	}

	kind, deadline := l.ref(at).deadline()
	return deadline != never && deadline == l.soonest[kind]
}

// cloneFor returns a copy that another tree may change.
func (l *leaf) cloneFor(o *owner) *leaf {
	c := *l
	c.owner, c.data, c.large = o, slices.Clone(l.data), slices.Clone(l.large)
	return &c
}
