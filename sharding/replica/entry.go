package replica

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strings"
)

// Number is that of an entry: the epoch in which it was written, and a count. So a new leader's
// numbers are above all that were there before.
type Number uint64

const countBits = 24

func firstOf(epoch uint64) Number { return Number(epoch << countBits) }

func (n Number) epoch() uint64 { return uint64(n) >> countBits }

// Entry is a write: a value, or the deletion of one.
type Entry struct {
	Number Number
	// At is when the value expires, in milliseconds of cluster time, and 0 for never; for a
	// deletion it is when that happened.
	At      int64
	Key     string
	Value   string
	Deleted bool

	joined   bool   // the next entry belongs to the same write: both are kept, or none
	revision Number // of a value that was first written to another shard; else 0
}

// Revision is the number that clients know the value by. It is the entry's own, unless a reshard or a restore has
// moved the value. Then another key of the shard may have the same one.
func (e *Entry) Revision() Number { return cmp.Or(e.revision, e.Number) }

// Renumbered returns a copy of the entry that has another number, and the same revision.
func (e *Entry) Renumbered(n Number) *Entry {
	moved := &Entry{Number: n, At: e.At, Key: e.Key, Value: e.Value, Deleted: e.Deleted}
	if !e.Deleted && n != e.Revision() {
		moved.revision = e.Revision()
	}
	return moved
}

// EntryOverhead is the most that an entry costs in memory beside its key and value. A small one costs less once it is packed.
const EntryOverhead = 80

func (e *Entry) size() int { return EntryOverhead + len(e.Key) + len(e.Value) }

// Live reports whether the entry is a value that has not expired.
func (e *Entry) Live(now int64) bool { return e != nil && !e.Deleted && (e.At == 0 || now < e.At) }

// These bits mark an encoded number. No number gets so high.
const (
	// joinedBit says that the next entry belongs to this one.
	joinedBit = 1 << 63
	// revisionBit says that a revision follows the flags.
	revisionBit = 1 << 62
)

// usualHeader is about how many bytes an encoded entry has beside its key and value, and movedHeader how many more with a revision.
const (
	usualHeader = 16
	movedHeader = 8
)

func appendEntry(b []byte, e *Entry) []byte {
	return AppendText(AppendText(appendNumbers(b, e), e.Key), e.Value)
}

// appendNumbers appends what precedes an entry's key.
func appendNumbers(b []byte, e *Entry) []byte {
	number := uint64(e.Number)
	if e.joined {
		number |= joinedBit
	}
	if e.revision != 0 {
		number |= revisionBit
	}
	flags := uint64(e.At) << 1
	if e.Deleted {
		flags |= 1
	}
	b = binary.AppendUvarint(binary.AppendUvarint(b, number), flags)
	if e.revision != 0 {
		b = binary.AppendUvarint(b, uint64(e.revision))
	}
	return b
}

// encodedLen returns how many bytes appendEntry appends. The value is the last of them.
func (e *Entry) encodedLen() int {
	var spare [5 * binary.MaxVarintLen64]byte
	b := appendNumbers(spare[:0], e)
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(len(e.Key))), uint64(len(e.Value)))
	return len(b) + len(e.Key) + len(e.Value)
}

func (r *Reader) entry() *Entry {
	number, flags := r.Uint(), r.Uint()
	e := &Entry{Number: Number(number &^ (joinedBit | revisionBit)), At: int64(flags >> 1), Deleted: flags&1 == 1, joined: number&joinedBit != 0}
	if number&revisionBit != 0 {
		e.revision = Number(r.Uint())
	}

	// One allocation holds both texts.
	key, value := r.Bytes(), r.Bytes()
	var both strings.Builder
	both.Grow(len(key) + len(value))
	both.Write(key)
	both.Write(value)
	e.Key, e.Value = both.String()[:len(key)], both.String()[len(key):]
	return e
}

// AppendEntries appends a list. [Reader.Entries] takes it again.
func AppendEntries(b []byte, list []*Entry) []byte {
	size := 0
	for _, e := range list {
		size += usualHeader + len(e.Key) + len(e.Value)
		if e.revision != 0 {
			size += movedHeader
		}
	}
	b = slices.Grow(b, size) // append alone would copy a long list several times

	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, e := range list {
		b = appendEntry(b, e)
	}
	return b
}

// Entries takes a list.
func (r *Reader) Entries() []*Entry {
	n := r.Uint()
	if n > uint64(len(r.B)) { // each has more than a byte
		r.Bad = true
		return nil
	}
	list := make([]*Entry, 0, n)
	for range n {
		list = append(list, r.entry())
	}
	return list
}

// AppendText appends a text with its length. [Reader.Bytes] takes it again.
func AppendText[T string | []byte](b []byte, s T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// Reader takes values from the front of B. What is not there is zero, and sets Bad.
type Reader struct {
	B   []byte
	Bad bool
}

// Uint takes a number.
func (r *Reader) Uint() uint64 {
	v, n := binary.Uvarint(r.B)
	if n <= 0 {
		r.Bad, r.B = true, nil
		return 0
	}
	r.B = r.B[n:]
	return v
}

// Bytes takes a text. It is a part of B.
func (r *Reader) Bytes() []byte {
	n := r.Uint()
	if n > uint64(len(r.B)) || n > math.MaxInt32 {
		r.Bad, r.B = true, nil
		return nil
	}
	v := r.B[:n:n]
	r.B = r.B[n:]
	return v
}
