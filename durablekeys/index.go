package durablekeys

import (
	"context"
	"encoding/json"
	"time"
)

// The limits of reading an index (ADR 155).
const (
	// A page has DefaultIndexPage entries unless its query has a limit, which is at most MaxIndexPage. It ends early at [MaxRead] bytes.
	DefaultIndexPage = 100
	MaxIndexPage     = 1000
	// MaxSummed is how many entries one sum may cover.
	MaxSummed = 100_000
	// IndexTimeout is how long a read waits for a shard. It outlasts the election of a new leader.
	IndexTimeout = 10 * time.Second
)

// IndexReader reads the indexes of groups.
type IndexReader interface {
	// ReadIndex returns only committed entries, and reflects every turn that had responded before the call. It fails unless it
	// has read all shards, each at a moment of its own.
	ReadIndex(ctx context.Context, group string, q IndexQuery) (IndexPage, error)
}

// IndexQuery selects entries of one index.
type IndexQuery struct {
	Index string
	// Prefix, From and Before are JSON lists, or nil. Each is a beginning of an entry's at. From is included, and Before is not.
	Prefix, From, Before json.RawMessage

	IsReverse bool
	// Limit is 0 for [DefaultIndexPage].
	Limit int
	// After is the cursor of the previous page; "" for the first page.
	After string

	// IsCount asks for the number of the entries in the place of a page. Sum, unless it is "", also adds up that field of their bodies.
	IsCount bool
	Sum     string
}

// IndexPage is the result of an [IndexQuery].
type IndexPage struct {
	Entries []IndexEntry
	// Cursor continues the query, and is safe in a URL. It is "" on the last page.
	Cursor string

	Count int
	// Sum is exact. It is "" unless the query has asked for it.
	Sum json.Number
}
