package durablekeys

import (
	"context"
	"fmt"

	"github.com/pacelinehq/paceline/fsm"
)

// Size is the number of some things, and their bytes. Nodes exchange it as JSON.
type Size struct {
	Count int `json:"count"`
	Bytes int `json:"bytes"`
}

// Add adds further things.
func (s *Size) Add(more Size) {
	s.Count += more.Count
	s.Bytes += more.Bytes
}

// Sizes is what a key stores beside its values.
type Sizes struct {
	// Receipts are those of requests, repairs and received messages. Their bytes are about the memory that they take.
	Receipts Size
	// Deferred counts the requests whose receipts wait for a late response.
	Deferred int
	// Messages are the waiting ones that the key has sent. Their bytes are those of their JSON.
	Messages Size
}

// KeySizes names a key and its sizes.
type KeySizes struct {
	Key string
	Sizes
}

// KeyFilter selects keys by whether they have values or an alarm.
type KeyFilter int

// Empty keys have neither values nor an alarm.
const (
	AllKeys KeyFilter = iota
	EmptyKeys
	NonEmptyKeys
)

// Selects reports whether the filter selects a key that has values or an alarm, or one that has neither.
func (f KeyFilter) Selects(exists bool) bool { return f == AllKeys || exists == (f == NonEmptyKeys) }

// KeyRange selects keys, in the order of [Inspector.List]. An empty field does not restrict them.
type KeyRange struct {
	Prefix string
	// After is left out, while First and Last are included.
	After, First, Last string
	Only               KeyFilter
}

// Sizer measures receipts and waiting messages, and frees the memory of receipts.
type Sizer interface {
	// Measure returns the first keys of a range that have receipts or waiting messages, and whether there are more.
	Measure(ctx context.Context, data *fsm.Keyspace, keys KeyRange, limit int) (list []KeySizes, hasMore bool, err error)
	// DropResponses leaves only the status of each response that a group has stored for an Idempotency-Key. It returns how
	// much it has dropped, also beside an error.
	DropResponses(ctx context.Context, data *fsm.Keyspace) (Size, error)
}

// MemoryHint returns a clause that leads to what fills a keyspace of durable keys, for the end of a hint; "" for other keyspaces.
func MemoryHint(k *fsm.Keyspace) string {
	if !k.IsDurableData() {
		return ""
	}
	return fmt.Sprintf("; `paceline durable list %s --biggest 10` shows which values, receipts and messages take the space, and `paceline durable drop-responses %[1]s` frees stored responses", k.Durable)
}
