package durablekeys

import (
	"context"
	"time"
)

// The limits of the JSON that a node keeps of a failed turn (ADR 139).
const (
	MaxSavedTurn = 1 << 20
	SavableFor   = ErasedWithin
)

// LinkListener is the kind of a [TurnLink] to the frames and the closing turn of a listener.
const LinkListener = "listener"

// TurnDeferred is the result in the record of a committed turn that has left its response to a later one.
const TurnDeferred = "deferred"

// TurnRecord is what a node remembers of a turn. Nodes exchange it as JSON.
type TurnRecord struct {
	Node string `json:"-"`
	Key  []byte `json:"key,omitempty"`
	// Count is how many tries share the record. First is the time of the first, and all else describes the last.
	Count int       `json:"count,omitempty"`
	First time.Time `json:"first,omitzero"`
	Time  time.Time `json:"time,omitzero"`

	ID      string `json:"id"`
	Kind    string `json:"kind"`
	TraceID string `json:"trace,omitempty"`
	Version int    `json:"version,omitempty"`
	// Cause describes it in words. CausedBy has the key whose turn has started it; nil for a request, an opening or an alarm.
	Cause    string    `json:"cause"`
	CausedBy *TurnLink `json:"by,omitempty"`

	InQueue   time.Duration `json:"queue,omitempty"`
	InProgram time.Duration `json:"program,omitempty"`
	InCommit  time.Duration `json:"commit,omitempty"`
	InReads   time.Duration `json:"reads,omitempty"`

	// Result is [TurnCommitted] or one of the constants beside it, or [TurnDeferred].
	Result string `json:"result"`
	Status int    `json:"status,omitempty"`
	Error  string `json:"error,omitempty"`
	// TaskEnding is the start of the JSON of a task's result, or of the error with which it gave up.
	TaskEnding string `json:"ending,omitempty"`

	// Changed and Deleted have names of values. Alarm is "set", "cancelled" or "". Omitted counts what the record's lists lack.
	Changed   []string       `json:"changed,omitempty"`
	Deleted   []string       `json:"deleted,omitempty"`
	Alarm     string         `json:"alarm,omitempty"`
	Started   []TurnLink     `json:"started,omitempty"`
	Responded []TurnResponse `json:"responded,omitempty"`
	Omitted   int            `json:"omitted,omitempty"`
	// Indexes has the names of the indexes in which the turn has declared or removed entries.
	Indexes []string `json:"indexes,omitempty"`
	// Listed has the names of those that it has read.
	Listed []string `json:"listed,omitempty"`

	// Size is that of the JSON of a failed turn; 0 if it has none. IsSavable says that the node still has that JSON.
	Size      int  `json:"size,omitempty"`
	IsSavable bool `json:"savable,omitempty"`
}

// TurnLink is a message, a question, a task or a listener. It connects the turn that has started it with the turns that it causes.
type TurnLink struct {
	// Kind is [KindMessage], [KindQuestion], [KindTask] or [LinkListener].
	Kind string `json:"kind"`
	ID   string `json:"id"`
	// Group and Key are those at its other end. Group is empty for the record's own, and so is Key for all but messages and questions.
	Group string `json:"group,omitempty"`
	Key   []byte `json:"key,omitempty"`
	// Name is that of a task.
	Name string `json:"name,omitempty"`
}

// TurnResponse is a late response to the deferred request whose turn has the ID To.
type TurnResponse struct {
	To     string `json:"to"`
	Status int    `json:"status"`
}

// TurnQuery selects records. Nodes exchange it as JSON.
type TurnQuery struct {
	// Keyspace is the ID of a group's data.
	Keyspace uint64 `json:"keyspace"`
	// Key is empty for the newest failed turns of all keys.
	Key []byte `json:"key,omitempty"`
	// ID names the turn whose JSON is wanted.
	ID string `json:"id,omitempty"`
}

// TurnRecords are the records that a query selects, the oldest first. Nodes exchange them as JSON.
type TurnRecords struct {
	Records []TurnRecord `json:"records,omitempty"`
	// Since is the time after which no record has been evicted or lost.
	Since time.Time `json:"since"`
}

// SavedTurn is the JSON of a failed turn, with its headers redacted; nil for none. Nodes exchange it as JSON.
type SavedTurn struct {
	Time time.Time `json:"time,omitzero"`
	JSON []byte    `json:"json,omitempty"`
}

// TurnHistory reads the histories of all nodes. Both methods also return the sorted names of the nodes that have not responded.
type TurnHistory interface {
	Turns(ctx context.Context, q TurnQuery) (list TurnRecords, missing []string)
	// SavedTurn returns the last try of the query's turn.
	SavedTurn(ctx context.Context, q TurnQuery) (saved SavedTurn, missing []string)
}
