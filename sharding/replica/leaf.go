package replica

import (
	"encoding/binary"
	"slices"
	"strings"
)

// leaf is a run of entries in the order of their keys. It is searched by its heads, which lie side by side in
// memory: comparing with a key itself costs two cache misses, one for the entry and one for its text.
type leaf struct {
	owner *owner
	// prefix is what all keys begin with. It need not be the longest such text.
	prefix string
	// heads has the four bytes after the prefix of each key. They never fall, but neighbors may be equal.
	heads   []uint32
	entries []*Entry
}

// newLeaf returns a leaf that keeps a sorted list, which must not be empty.
func newLeaf(o *owner, entries []*Entry) *leaf {
	l := &leaf{owner: o, entries: entries, heads: make([]uint32, len(entries))}
	l.reindex()
	return l
}

// reindex computes the prefix and the heads.
func (l *leaf) reindex() {
	first, last := l.entries[0].Key, l.entries[len(l.entries)-1].Key
	shared := 0
	for shared < min(len(first), len(last)) && first[shared] == last[shared] {
		shared++
	}

	l.prefix = strings.Clone(first[:shared]) // a key may share its allocation with a large value
	for i, e := range l.entries {
		l.heads[i] = head(e.Key[shared:])
	}
}

// head returns the first four bytes of a text, padded with zeros, as a number that sorts like them.
func head(text string) uint32 {
	var b [4]byte
	copy(b[:], text)
	return binary.BigEndian.Uint32(b[:])
}

// search returns where a key is, or where it would be inserted.
func (l *leaf) search(key string) (at int, found bool) {
	rest, hasPrefix := strings.CutPrefix(key, l.prefix)
	if !hasPrefix {
		if key < l.prefix {
			return 0, false
		}
		return len(l.entries), false
	}

	wanted := head(rest)
	from, _ := slices.BinarySearch(l.heads, wanted)
	to := from
	for to < len(l.heads) && l.heads[to] == wanted {
		to++
	}

	at, found = slices.BinarySearchFunc(l.entries[from:to], key, func(e *Entry, key string) int { return strings.Compare(e.Key, key) })
	return from + at, found
}

// insert adds an entry at the place that search has returned.
func (l *leaf) insert(at int, e *Entry) {
	rest, hasPrefix := strings.CutPrefix(e.Key, l.prefix)
	l.entries = slices.Insert(l.entries, at, e)
	l.heads = slices.Insert(l.heads, at, head(rest))
	if !hasPrefix {
		l.reindex()
	}
}

func (l *leaf) remove(at int) {
	l.entries = slices.Delete(l.entries, at, at+1)
	l.heads = slices.Delete(l.heads, at, at+1)
}

// cloneFor returns a copy that another tree may change.
func (l *leaf) cloneFor(o *owner) *leaf {
	return &leaf{owner: o, prefix: l.prefix, heads: slices.Clone(l.heads), entries: slices.Clone(l.entries)}
}
