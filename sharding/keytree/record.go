package keytree

import (
	"encoding/binary"
	"strings"
)

// Entry is a value, or the deletion of one.
type Entry struct {
	Key, Value string
	Number     uint64
	// At is when a value expires, and 0 for never. For a deletion it is when that happened.
	At      int64
	Deleted bool
	// Marked and Extra mean nothing to the tree. A number of Extra that is 0 takes no memory.
	Marked bool
	Extra  [2]uint64
}

// MaxPacked is the most bytes that a key and its value have together if a leaf packs them. Longer ones keep their own
// allocation, because each read of a packed entry copies it.
const MaxPacked = 416

// Overhead returns about what an entry takes in memory beside its key and value, given their length. The part that grows
// with the length is the leaf's spare capacity. TestOverheadIsRealistic compares it with the heap.
func Overhead(length int) int { return 28 + min(length, MaxPacked)/8 }

// record is an encoded entry, and whatever follows it in its leaf. It exists only in memory.
//
//	4 bytes   flags (8 bits), the key's length (12 bits), the value's length (12 bits)
//	8 bytes   Number
//	8 bytes   each of At, Extra[0] and Extra[1] that is not 0
//	the key and the value
//
// A large entry has no key and value here. The 24 bits of their lengths are its index in [leaf.large].
type record []byte

// The flags of a record.
const (
	hasAt = 1 << iota
	hasFirstExtra
	hasSecondExtra
	isDeleted
	isMarked
	isLarge
)

const (
	fixedSize  = 4 + 8
	maxRecord  = fixedSize + 3*8 + MaxPacked
	flagBits   = 8
	lengthBits = 12
)

var order = binary.LittleEndian

func (e *Entry) isLarge() bool { return len(e.Key)+len(e.Value) > MaxPacked }

// appendRecord encodes an entry. largeIndex counts only for a large one.
func appendRecord(b []byte, e *Entry, largeIndex int) record {
	word := flagIf(e.Deleted, isDeleted) | flagIf(e.Marked, isMarked)
	start := len(b)
	b = order.AppendUint64(order.AppendUint32(b, 0), e.Number)
	for n, field := range [...]uint64{uint64(e.At), e.Extra[0], e.Extra[1]} {
		if field != 0 {
			word |= hasAt << n
			b = order.AppendUint64(b, field)
		}
	}

	if e.isLarge() {
		word |= isLarge | uint32(largeIndex)<<flagBits
	} else {
		word |= uint32(len(e.Key))<<flagBits | uint32(len(e.Value))<<(flagBits+lengthBits)
		b = append(append(b, e.Key...), e.Value...)
	}
	order.PutUint32(b[start:], word)
	return b
}

func flagIf(isSet bool, flag uint32) uint32 {
	if isSet {
		return flag
	}
	return 0
}

func (r record) has(flag byte) bool { return r[0]&flag != 0 }

// offsetOf returns where the optional field with a flag begins. With isDeleted, which follows those flags, that is the key.
func (r record) offsetOf(flag byte) int {
	before := r[0] & (flag - 1)
	return fixedSize + 8*int(before&1+before>>1&1+before>>2&1)
}

// optional returns the optional field with a flag.
func (r record) optional(flag byte) uint64 {
	if !r.has(flag) {
		return 0
	}
	return order.Uint64(r[r.offsetOf(flag):])
}

func (r record) largeIndex() int { return int(order.Uint32(r) >> flagBits) }

func (r record) setLargeIndex(index int) { order.PutUint32(r, uint32(r[0])|uint32(index)<<flagBits) }

// bounds returns where the key begins, where the value begins, and where the record ends.
func (r record) bounds() (key, value, end int) {
	key = r.offsetOf(isDeleted)
	if r.has(isLarge) {
		return key, key, key
	}

	lengths := int(order.Uint32(r) >> flagBits)
	value = key + lengths&(1<<lengthBits-1)
	return key, value, value + lengths>>lengthBits
}

func (r record) size() int {
	_, _, end := r.bounds()
	return end
}

// Ref is an entry in a tree. It is valid until that tree changes. Only its methods Key and Entry allocate.
type Ref struct {
	leaf   *leaf
	offset uint16
}

func (r Ref) record() record { return r.leaf.data[r.offset:] }

// Number returns [Entry.Number].
func (r Ref) Number() uint64 { return order.Uint64(r.record()[4:]) }

// At returns [Entry.At].
func (r Ref) At() int64 { return int64(r.record().optional(hasAt)) }

// Deleted returns [Entry.Deleted].
func (r Ref) Deleted() bool { return r.record().has(isDeleted) }

// IsLive reports whether the entry is a value that has not expired.
func (r Ref) IsLive(now int64) bool {
	at := r.At()
	return !r.Deleted() && (at == 0 || now < at)
}

// Extra returns [Entry.Extra].
func (r Ref) Extra() [2]uint64 {
	rec := r.record()
	return [2]uint64{rec.optional(hasFirstExtra), rec.optional(hasSecondExtra)}
}

// Length returns how many bytes the key and the value have together.
func (r Ref) Length() int {
	rec := r.record()
	if rec.has(isLarge) {
		t := r.leaf.large[rec.largeIndex()]
		return len(t.key) + len(t.value)
	}

	key, _, end := rec.bounds()
	return end - key
}

// Key returns [Entry.Key]. It may share its allocation with a large value.
func (r Ref) Key() string {
	rec := r.record()
	if rec.has(isLarge) {
		return r.leaf.large[rec.largeIndex()].key
	}

	key, value, _ := rec.bounds()
	return string(rec[key:value])
}

// Entry returns the whole entry, which stays valid.
func (r Ref) Entry() Entry {
	rec := r.record()
	e := Entry{Number: r.Number(), At: r.At(), Deleted: rec.has(isDeleted), Marked: rec.has(isMarked), Extra: r.Extra()}
	if rec.has(isLarge) {
		t := r.leaf.large[rec.largeIndex()]
		e.Key, e.Value = t.key, t.value
		return e
	}

	key, value, end := rec.bounds()
	both := string(rec[key:end])
	e.Key, e.Value = both[:value-key], both[value-key:]
	return e
}

// compare orders the entry's key against another one, like [strings.Compare].
func (r Ref) compare(other string) int {
	rec := r.record()
	if rec.has(isLarge) {
		return compareText(r.leaf.large[rec.largeIndex()].key, other)
	}

	key, value, _ := rec.bounds()
	return compareText(rec[key:value], other)
}

// IsBefore reports whether the entry's key sorts before another one.
func (r Ref) IsBefore(key string) bool { return r.compare(key) < 0 }

// HasPrefix reports whether the entry's key has a prefix.
func (r Ref) HasPrefix(prefix string) bool {
	rec := r.record()
	if rec.has(isLarge) {
		return strings.HasPrefix(r.leaf.large[rec.largeIndex()].key, prefix)
	}

	key, value, _ := rec.bounds()
	return value-key >= len(prefix) && string(rec[key:key+len(prefix)]) == prefix
}

func compareText[T string | record](a T, b string) int {
	switch {
	case string(a) == b:
		return 0
	case string(a) < b:
		return -1
	}
	return 1
}

// head returns the head of the key behind a prefix of some length.
func (r Ref) head(skipped int) uint32 {
	rec := r.record()
	if rec.has(isLarge) {
		return head(r.leaf.large[rec.largeIndex()].key[skipped:])
	}

	key, value, _ := rec.bounds()
	return head(rec[key+skipped : value])
}

// head returns the first four bytes of a text, padded with zeros, as a number that sorts like them.
func head[T string | record](text T) uint32 {
	var b [4]byte
	copy(b[:], text)
	return binary.BigEndian.Uint32(b[:])
}
