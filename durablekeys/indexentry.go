package durablekeys

import "encoding/json"

// The limits of the entries that a key has in indexes. Sizes are in bytes. One write of the store can replace all of them.
const (
	// MaxIndexEntries is for one key, in all indexes together.
	MaxIndexEntries = 250
	MaxIndexName    = 64
	// MaxIndexAt is the size of an entry's at as it is stored, which is about that of its JSON.
	MaxIndexAt = 512
	// MaxIndexBody is the size of a body's JSON, without white space and needless escapes.
	MaxIndexBody = 1 << 10
)

// IndexEntry is an entry that a key has in an index.
type IndexEntry struct {
	Index, Key string
	// At is a list of strings, numbers and booleans, by which the index is ordered.
	At json.RawMessage
	// Body is nil for none.
	Body json.RawMessage
}
