package logged

import "github.com/zeebo/xxh3"

// MaxLength is that of the longest value that a spot can describe.
const MaxLength = 1<<24 - 1

// SpotBytes is what a spot takes in a table.
const SpotBytes = 16

// Spot is where the log has a value. Spots are never stored or sent: each replay finds them anew.
type Spot struct {
	// Record is never 0.
	Record              uint64
	Offset, Length, Sum uint32
}

// SpotOf returns the spot of a value that begins at an offset of a record.
func SpotOf(value string, record uint64, offset int) Spot {
	return Spot{Record: record, Offset: uint32(offset), Length: uint32(len(value)), Sum: uint32(xxh3.HashString(value))}
}

// Matches reports whether bytes have the length and the checksum of the spot's value.
func (s Spot) Matches(b []byte) bool { return len(b) == int(s.Length) && uint32(xxh3.Hash(b)) == s.Sum }

// Value is in memory, or in the log.
type Value struct {
	text string
	spot Spot
}

// InMemory returns a value that needs no read.
func InMemory(text string) Value { return Value{text: text} }

// InLog returns the value at a spot.
func InLog(s Spot) Value { return Value{spot: s} }

// Text returns a value that is in memory.
func (v Value) Text() (text string, isInMemory bool) { return v.text, v.spot.Record == 0 }

// Spot returns where the log has a value that is not in memory.
func (v Value) Spot() (s Spot, isInLog bool) { return v.spot, v.spot.Record != 0 }

// Len returns the length of the value, wherever it is.
func (v Value) Len() int { return len(v.text) + int(v.spot.Length) }

// Item is an entry as a table has it. Its fields are those of a replica.Entry.
type Item struct {
	Key             string
	Value           Value
	Number          uint64
	At              int64
	Deleted, Joined bool
	// Moved is the revision of a value that was first written to another shard; else 0.
	Moved uint64
}

// Len returns the length of the key and the value.
func (i *Item) Len() int { return len(i.Key) + i.Value.Len() }

// ResidentLen returns what a table has of the key and the value.
func (i *Item) ResidentLen() int {
	if i.Value.spot.Record != 0 {
		return len(i.Key) + SpotBytes
	}
	return i.Len()
}

// Revision is the number that clients know the value by.
func (i *Item) Revision() uint64 {
	if i.Moved != 0 {
		return i.Moved
	}
	return i.Number
}

// IsLive reports whether the item is a value that has not expired.
func (i *Item) IsLive(now int64) bool { return !i.Deleted && (i.At == 0 || now < i.At) }
