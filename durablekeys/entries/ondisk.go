package entries

import "strings"

// MayStayOnDisk reports whether a store may keep an entry out of its memory: a key's value, a message, or the receipt of an
// Idempotency-Key. All other entries are small or short-lived, and searches and counts read them under the shard's lock.
func MayStayOnDisk(name string) bool {
	if !hasKind(name) {
		return false
	}

	switch name[:1] {
	case valueKind, laterValueKind, messageKind:
		return true
	case receiptKind:
		_, rest, _ := strings.Cut(name, "}")
		return strings.HasPrefix(rest, ClientReceipt)
	}
	return false
}

// NeedsMemory reports whether a name looks like that of an entry whose value is read in a way that cannot load it.
func NeedsMemory(name string) bool {
	isIndexEntry := IsIndexEntry(name) && strings.Contains(name, lowEnd+"{") // other keyspaces have names with that letter too
	return isIndexEntry || (hasKind(name) && !MayStayOnDisk(name))
}

// hasKind reports whether a name begins with a letter and a hash tag.
func hasKind(name string) bool { return len(name) > 1 && name[1] == '{' }

// LazyValue is the value of an entry, which may be on the disk.
type LazyValue interface {
	Size() int
	// Expires is that of [Shard.PutUntil]; 0 for never.
	Expires() int64
	// IsLost reports whether an earlier run of the step has asked for the value, and no replica could read it. Asking again fails the step.
	IsLost() bool
	Read() string
}
