package client

import (
	"context"
	"strconv"

	"github.com/pacelinehq/paceline/fsm"
)

// DurableIndex is an index in which a group's durable keys have entries.
type DurableIndex struct {
	// Name is the one that the program's replies use.
	Name string `json:"name"`
	// Entries is the number of its entries.
	Entries int `json:"entries"`
}

// IndexEntry is an entry that a durable key has in an index.
type IndexEntry struct {
	// Index is the name of the index.
	Index string `json:"index"`
	// Key is the key that has declared the entry.
	Key string `json:"key"`
	// KeyBase64 is the base64-encoded key, if it is not text. Key then has U+FFFD for each invalid byte.
	KeyBase64 string `json:"keyBase64,omitempty"`
	// At is the JSON list by which the index is ordered. It is text, so that no decoder rounds its numbers.
	At string `json:"at"`
	// JSON is the entry's body as text; omitted if it has none.
	JSON string `json:"json,omitempty"`
}

// IndexCount counts entries of an index.
type IndexCount struct {
	// Count is the number of the selected entries.
	Count int `json:"count"`
	// Sum is the exact sum of the requested field, as a decimal number in text; omitted if no sum was requested.
	Sum string `json:"sum,omitempty"`
}

// IndexRange selects entries of an index. Its lists are JSON, such as ["ann", 17]; one that is "" does not restrict them.
type IndexRange struct {
	// Index is the name of the index.
	Index string
	// Prefix is what each entry's at begins with.
	Prefix string
	// From is the beginning of the first at.
	From string
	// Before is the beginning of the first at that is left out.
	Before string
}

func (r IndexRange) options(more Option, others []Option) []Option {
	return append([]Option{query("index", r.Index), query("prefix", r.Prefix), query("from", r.From), query("before", r.Before), more}, others...)
}

// ListDurableIndexes lists the indexes of a group that have entries. It needs the right to read the keyspace GROUP-data.
func (c *Client) ListDurableIndexes(ctx context.Context, group string, opts ...Option) (*List[DurableIndex], error) {
	return c.get[List[DurableIndex]](ctx, path("keyspaces", fsm.DurableDataName(group), "durable-indexes"), opts)
}

// ListIndexEntries lists entries of a group's index in their order, or in its reverse. It fails unless it can read all shards.
func (c *Client) ListIndexEntries(ctx context.Context, group string, r IndexRange, isReverse bool, opts ...Option) (*List[IndexEntry], error) {
	at := path("keyspaces", fsm.DurableDataName(group), "index-entries")
	return c.get[List[IndexEntry]](ctx, at, r.options(query("reverse", strconv.FormatBool(isReverse)), opts))
}

// CountIndexEntries counts entries of a group's index. Unless sum is "", it also adds up that field of their bodies.
func (c *Client) CountIndexEntries(ctx context.Context, group string, r IndexRange, sum string, opts ...Option) (*IndexCount, error) {
	at := path("keyspaces", fsm.DurableDataName(group), "index-count")
	return c.get[IndexCount](ctx, at, r.options(query("sum", sum), opts))
}
