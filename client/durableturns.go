package client

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// DurableTurns are recent turns of durable keys. The nodes keep them in a fixed amount of memory, and store none.
type DurableTurns struct {
	// Turns has the oldest turn first. A successful GET or HEAD is left out.
	Turns []DurableTurn `json:"turns"`
	// Since is the time after which the list has all turns of the present nodes. It may have earlier turns too, above all failed ones.
	Since time.Time `json:"since"`
	// MissingNodes are down or have not responded. The turns that they have run are left out.
	MissingNodes []string `json:"missingNodes,omitempty"`
}

// DurableTurn is one turn of a durable key. Its unsuccessful tries at one node and one version are listed once, with the last of them.
// So are requests with one method and path that got the same error before they reached the program.
type DurableTurn struct {
	// Group has the key.
	Group string `json:"group"`
	// Key is the durable key.
	Key string `json:"key"`
	// KeyBase64 is the base64-encoded key, if it is not text. Key then has U+FFFD for each invalid byte.
	KeyBase64 string `json:"keyBase64,omitempty"`
	// ID is the one that the program has got. All tries of a turn have the same.
	ID string `json:"id"`
	// Kind is "request", "message", "question", "alarm", "task", "result", "open", "frame" or "close".
	Kind string `json:"kind"`
	// Cause describes it in words, such as "POST /carts/anna" or "message from anna".
	Cause string `json:"cause"`
	// CausedBy leads to the turn that has started this one: that turn of the link's key has the link's ID in Started.
	CausedBy *DurableTurnLink `json:"causedBy,omitempty"`
	// TraceID is that of its trace; omitted without one.
	TraceID string `json:"traceId,omitempty"`

	// Time is when it left its key's queue.
	Time time.Time `json:"time"`
	// Tries is how many tries have ended with this result.
	Tries int `json:"tries"`
	// FirstTry is the time of the first of them.
	FirstTry time.Time `json:"firstTry"`
	// Node has run it, as the leader of its key's stored shard.
	Node string `json:"node"`
	// Version is that of the template whose instance has got it; omitted if none has.
	Version int `json:"version,omitempty"`
	// QueueSeconds is how long it has waited for its key and a slot.
	QueueSeconds float64 `json:"queueSeconds"`
	// ProgramSeconds is how long it has waited for the program's replies.
	ProgramSeconds float64 `json:"programSeconds"`
	// CommitSeconds is how long it has waited for its commit.
	CommitSeconds float64 `json:"commitSeconds"`
	// ReadSeconds is how long it has waited for answers and for indexes; omitted if it has read neither.
	ReadSeconds float64 `json:"readSeconds,omitempty"`

	// Result is "committed", "failed", "deferred" if it was committed and has left its response to a later turn, "read" if it has
	// responded without a commit, "replayed" if it had taken effect before, or "unknown" if its node has not learnt whether it was committed.
	Result string `json:"result"`
	// Status is that of the program's reply; omitted without a valid one, and if it is deferred.
	Status int `json:"status,omitempty"`
	// Error says why it has failed, unless Status does.
	Error string `json:"error,omitempty"`
	// TaskResult is the start of the JSON that a task has replied as its result: at most 120 characters, and then "…".
	TaskResult string `json:"taskResult,omitempty"`
	// Savable is true if it has failed, and a node still has the JSON that its program got.
	Savable bool `json:"savable,omitempty"`

	// Changed has the names of the values that it has changed. A value in a folder counts whenever it is written.
	Changed []string `json:"changed,omitempty"`
	// Deleted has the names of the values that it has deleted.
	Deleted []string `json:"deleted,omitempty"`
	// Indexes has the names of the indexes in which its reply has declared or removed the key's entries.
	Indexes []string `json:"indexes,omitempty"`
	// Listed has the names of the indexes that it has read.
	Listed []string `json:"listed,omitempty"`
	// Alarm is "set" or "cancelled" if its reply has done that.
	Alarm string `json:"alarm,omitempty"`
	// Started has the questions that it has asked, the messages that it has sent, the tasks that it has started, and the listener that it has accepted.
	Started []DurableTurnLink `json:"started,omitempty"`
	// Responded has its late responses to deferred requests.
	Responded []DurableTurnResponse `json:"responded,omitempty"`
	// Omitted counts the items that did not fit into those lists, or were erased.
	Omitted int `json:"omitted,omitempty"`
}

// DurableTurnLink is a message, a question, a task or a listener. It connects the turn that has started it with the turns that it causes.
type DurableTurnLink struct {
	// Kind is "message", "question", "task" or "listener".
	Kind string `json:"kind"`
	// ID is that of the message, the question, the task or the listener.
	ID string `json:"id"`
	// Group has the key at the link's other end.
	Group string `json:"group"`
	// Key is the key at the link's other end.
	Key string `json:"key"`
	// KeyBase64 is the base64-encoded key, if it is not text. Key then has U+FFFD for each invalid byte.
	KeyBase64 string `json:"keyBase64,omitempty"`
	// Name is that of a task which the turn has started.
	Name string `json:"name,omitempty"`
}

// DurableTurnResponse is a late response to a deferred request.
type DurableTurnResponse struct {
	// To is the ID of the request's turn.
	To string `json:"to"`
	// Status is that of the response.
	Status int `json:"status"`
}

// SavedTurn is a failed turn as its program got it.
type SavedTurn struct {
	// JSON is the turn as text, so that no decoder rounds its numbers. The values of all but harmless headers are "REDACTED".
	JSON string `json:"json"`
}

// ListDurableTurns lists the recent turns of a durable key, or without a key the failed turns of all keys. It needs the right to
// read the keyspace GROUP-data.
func (c *Client) ListDurableTurns(ctx context.Context, group, key string, opts ...Option) (*DurableTurns, error) {
	at := path("keyspaces", fsm.DurableDataName(group), "durable-turns")
	return c.get[DurableTurns](ctx, at, append([]Option{query("key", key)}, opts...))
}

// SaveDurableTurn returns the JSON of a failed turn, which may have secrets in its body, query and values. It needs the rights
// to change the group's durable keys.
func (c *Client) SaveDurableTurn(ctx context.Context, group, key, id string, opts ...Option) (*SavedTurn, error) {
	at := path("keyspaces", fsm.DurableDataName(group), "durable-saved-turn")
	return c.exchange[SavedTurn](ctx, http.MethodPost, at, nil, append([]Option{query("key", key), query("id", id), unkeyed}, opts...))
}
