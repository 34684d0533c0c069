package entries

import "strings"

// Role says what an entry means to whoever compares two versions of a shard.
type Role int

// The roles of entries.
const (
	// OtherRole is that of positions, messages and receipts.
	OtherRole Role = iota
	// HeadRole is that of the entry which every write of a key's values or alarm replaces.
	HeadRole
	// ValueRole is that of a key's values, of any generation. Such an entry's name includes the value's name.
	ValueRole
	// FloorRole is that of the entry that [FloorName] names. It belongs to no key.
	FloorRole
	// ClockRole is that of a [ReceiptClock]. It belongs to no key.
	ClockRole
	// IndexRole is that of a key's index entries. Such an entry's name includes its at.
	IndexRole
)

// RoleOf returns the key in the name of an entry, and the entry's role.
func RoleOf(name string) (key string, role Role) {
	key, _, _ = splitName(name)
	if IsIndexEntry(name) {
		return key, IndexRole
	}

	switch kind, _, _ := strings.Cut(name, "{"); kind {
	case headKind:
		return key, HeadRole
	case valueKind, laterValueKind:
		return key, ValueRole
	case floorKind:
		return "", FloorRole
	case clockKind:
		return "", ClockRole
	}
	return key, OtherRole
}

// FloorName returns the name of the entry that is written when a key of this one's slot is emptied, unless it has a higher revision.
// It is never deleted.
func FloorName(key string) string { return floorName(tagOf(HeadName(key))) }
