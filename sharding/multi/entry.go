package multi

import (
	"encoding/binary"
	"slices"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// countBits are the low bits of a clock. They count the writes of a millisecond. The others are cluster time, so that a
// clock has 53 bits until the year 2248, and all clients can read it.
const countBits = 10

// Origin is a copy that takes writes. A store that gets the shard again is another one: it may lack what it had written
// before.
type Origin struct {
	Store uint64
	// Since tells the origins of one store apart. It is the revision of the state that the store knew at its first write, plus
	// the time of that write, because a cluster that has lost the end of its log issues revisions again.
	Since uint64
}

// Entry is a write. Its number is a hybrid clock, and never comes again from the same origin.
type Entry struct {
	replica.Entry
	Origin Origin
}

// later reports whether a write wins against another one of the same key; nil for none.
func (e *Entry) later(o *Entry) bool {
	switch {
	case o == nil || e.Number != o.Number:
		return o == nil || e.Number > o.Number
	case e.Origin.Store != o.Origin.Store:
		return e.Origin.Store > o.Origin.Store
	}
	return e.Origin.Since > o.Origin.Since
}

// mark says that all writes of an origin up to a clock are there.
type mark struct {
	Origin
	clock replica.Number
}

// marks has one of each origin. It is never changed, only replaced.
type marks []mark

func (m marks) of(o Origin) replica.Number {
	if i := slices.IndexFunc(m, func(k mark) bool { return k.Origin == o }); i >= 0 {
		return m[i].clock
	}
	return 0
}

// cover reports whether everything is there that other marks say.
func (m marks) cover(other marks) bool {
	return !slices.ContainsFunc(other, func(k mark) bool { return m.of(k.Origin) < k.clock })
}

func (m marks) same(other marks) bool { return m.cover(other) && other.cover(m) }

// at returns marks of the same origins, all with one clock.
func (m marks) at(clock replica.Number) marks {
	out := slices.Clone(m)
	for i := range out {
		out[i].clock = clock
	}
	return out
}

func (m marks) highest() (clock replica.Number) {
	for _, k := range m {
		clock = max(clock, k.clock)
	}
	return clock
}

// with returns the higher one of each two marks.
func (m marks) with(other marks) marks {
	if m.cover(other) {
		return m
	}
	out := slices.Clone(m)
	for _, k := range other {
		if i := slices.IndexFunc(out, func(h mark) bool { return h.Origin == k.Origin }); i < 0 {
			out = append(out, k)
		} else {
			out[i].clock = max(out[i].clock, k.clock)
		}
	}
	return out
}

func appendOrigin(b []byte, o Origin) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, o.Store), o.Since)
}

func appendMarks(b []byte, m marks) []byte {
	b = binary.AppendUvarint(b, uint64(len(m)))
	for _, k := range m {
		b = binary.AppendUvarint(appendOrigin(b, k.Origin), uint64(k.clock))
	}
	return b
}

func appendEntries(b []byte, list []*Entry) []byte {
	plain := make([]*replica.Entry, len(list))
	for i, e := range list {
		plain[i] = &e.Entry
	}
	b = replica.AppendEntries(b, plain)
	for _, e := range list {
		b = appendOrigin(b, e.Origin)
	}
	return b
}

// reader takes what the functions above have appended.
type reader struct{ replica.Reader }

func (r *reader) origin() Origin { return Origin{r.Uint(), r.Uint()} }

func (r *reader) marks() (m marks) {
	for n := r.Uint(); n > 0 && !r.Bad; n-- {
		m = append(m, mark{r.origin(), replica.Number(r.Uint())})
	}
	return m
}

func (r *reader) entries() []*Entry {
	plain := r.Entries()
	list := make([]*Entry, len(plain))
	for i, e := range plain {
		list[i] = &Entry{Entry: *e, Origin: r.origin()}
	}
	return list
}
