package replica

import (
	"encoding/binary"
	"strings"

	"github.com/pacelinehq/paceline/sharding/keytree"
	"github.com/pacelinehq/paceline/sharding/logged"
)

// In a tree, a spot has its record and its length in Extra[1], and its offset and checksum in the place of the value.
const (
	spotLengthBits = 24
	spotValueBytes = 8
)

// pack returns an item as a table's tree stores it.
func pack(i *item) keytree.Entry {
	packed := keytree.Entry{Key: i.Key, Number: i.Number, At: i.At, Deleted: i.Deleted, Marked: i.Joined, Extra: [2]uint64{i.Moved}}
	spot, isInLog := i.Value.Spot()
	if !isInLog {
		packed.Value, _ = i.Value.Text()
		return packed
	}

	var b [spotValueBytes]byte
	binary.LittleEndian.PutUint64(b[:], uint64(spot.Offset)<<32|uint64(spot.Sum))
	packed.Value = string(b[:])
	packed.Extra[1] = spot.Record<<spotLengthBits | uint64(spot.Length)
	if len(i.Key)+spotValueBytes > keytree.MaxPacked { // the tree keeps such a key, which may share its allocation with the value
		packed.Key = strings.Clone(i.Key)
	}
	return packed
}

// unpack returns a copy of an item of a table's tree.
func unpack(r keytree.Ref) item {
	e := r.Entry()
	i := item{Key: e.Key, Value: logged.InMemory(e.Value), Number: e.Number, At: e.At, Deleted: e.Deleted, Joined: e.Marked, Moved: e.Extra[0]}
	if spot := e.Extra[1]; spot != 0 {
		rest := binary.LittleEndian.Uint64([]byte(e.Value))
		i.Value = logged.InLog(logged.Spot{Record: spot >> spotLengthBits, Length: uint32(spot & logged.MaxLength), Offset: uint32(rest >> 32), Sum: uint32(rest)})
	}
	return i
}

// summary is what a table counts of an item. Reading it from the tree allocates nothing.
type summary struct {
	number Number
	// length is that of the key and the value, and resident what the tree has of them.
	length, resident int
	isDeleted        bool
	at               int64
}

func summaryOfItem(i *item) summary {
	return summary{Number(i.Number), i.Len(), i.ResidentLen(), i.Deleted, i.At}
}

func summaryOf(r keytree.Ref) summary {
	s := summary{Number(r.Number()), r.Length(), r.Length(), r.Deleted(), r.At()}
	if spot := r.Extra()[1]; spot != 0 {
		s.length += int(spot&logged.MaxLength) - spotValueBytes
		s.resident += logged.SpotBytes - spotValueBytes
	}
	return s
}
