package durablekeys

import (
	"context"
	"encoding/json"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The limits of durable keys. Sizes are in bytes.
const (
	MaxKey   = 1 << 10
	MaxName  = 512
	MaxValue = 1 << 20 // of its JSON

	// One read names at most MaxNames values. It returns at most MaxReadValues, whose names and JSON take at most MaxRead.
	MaxNames      = 1000
	MaxReadValues = 10_000
	MaxRead       = 2 << 20

	// One write has at most MaxChanges values and deletions, whose names and JSON take at most MaxWrite. That is all of a
	// read and more. The store's limit for one request, 4 MiB, must stay above it.
	MaxChanges = MaxReadValues + 1000
	MaxWrite   = MaxRead + MaxValue
	// MaxBody is the size of a write's body. It holds a read in which each byte has become an escape of six.
	MaxBody = 16 << 20

	// One key has at most MaxValues values, whose names and JSON take at most MaxSize.
	MaxValues = 100_000
	MaxSize   = 64 << 20

	// MaxDelay is how far ahead an alarm may be.
	MaxDelay = 10 * 365 * 24 * time.Hour
)

// Storage reads and writes durable keys for their owners. Its errors are [fsm.Error]s. Only one of the kind
// UnknownOutcome or Internal may follow a write that takes effect. StaleRevision says that another write was first, and
// [Moved] that the caller does not own the key.
type Storage interface {
	Read(ctx context.Context, caller Caller, q Query) (State, error)
	// Write returns the new revision and alarm, without values.
	Write(ctx context.Context, caller Caller, c Change) (State, error)
}

// Moved is the kind of error for an [Address] that is no longer valid for its caller.
const Moved fsm.Kind = "moved"

// Caller is an instance that asks for a key.
type Caller struct {
	Group    string
	Instance string
	Address
}

// Query selects values: by Names, or else by Prefix, After and Limit. The zero Query selects all.
type Query struct {
	Names  []string
	Prefix string
	After  string
	// Limit allows a partial result. With 0, a result past the limits of a read is an error.
	Limit int
	// Before, unless it is "", leaves out the names from that one on. IsReverse begins with the last name. Only turns set the
	// two, so they never travel between nodes.
	Before    string
	IsReverse bool
}

// Value is a named value. In a [Change], nil JSON deletes it.
type Value struct {
	Name string
	JSON json.RawMessage
}

// State is what a key has at one revision.
type State struct {
	Revision uint64
	Values   []Value // in the order of their names, or in its reverse
	// HasMore says that a query with a limit has further values.
	HasMore bool
	Alarm   time.Time // zero for none
}

// Change is one atomic write.
type Change struct {
	// Revision is the one that the key must have.
	Revision uint64
	Values   []Value // each of another name
	// Alarm is nil if the alarm stays as it is.
	Alarm *AlarmChange
}

// AlarmChange cancels the alarm, sets it to At, or, if At is zero, sets it to Delay after the cluster's time.
type AlarmChange struct {
	Cancel bool
	At     time.Time
	Delay  time.Duration
}
