package client

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// DurableKey describes a durable key without its values.
type DurableKey struct {
	// Key is the key, as requests have it.
	Key string `json:"key"`
	// KeyBase64 is the base64-encoded key, if it is not text. Key then has U+FFFD for each invalid byte.
	KeyBase64 string `json:"keyBase64,omitempty"`
	// Revision increases with every write of the key.
	Revision uint64 `json:"revision"`
	// Count is the number of its values.
	Count int `json:"count"`
	// Bytes is the size of their names and JSON.
	Bytes int `json:"bytes"`
	// Receipts is the number of its receipts, which keep requests and messages from running twice. Like the next three fields,
	// it is omitted if it is zero, in a list of failing or paused keys, and on later pages of a key's values.
	Receipts int `json:"receipts,omitempty"`
	// ReceiptBytes is about their size, with their stored responses.
	ReceiptBytes int `json:"receiptBytes,omitempty"`
	// Messages is the number of the waiting messages that it has sent.
	Messages int `json:"messages,omitempty"`
	// MessageBytes is the size of their JSON.
	MessageBytes int `json:"messageBytes,omitempty"`
	// Deferred is the number of its requests that a turn has deferred, and none has responded to. It is omitted as Receipts is.
	Deferred int `json:"deferred,omitempty"`
	// Tasks is the number of its tasks whose results have not taken effect yet. The list of all keys omits it.
	Tasks int `json:"tasks,omitempty"`
	// Listeners is the number of its listeners, including those whose closing turns have not taken effect yet. The list of all keys omits it.
	Listeners int `json:"listeners,omitempty"`
	// Alarm is omitted if the key has none.
	Alarm *DurableAlarm `json:"alarm,omitempty"`
	// Paused is true if the messages to the key and its alarm wait for an operator. The list of all keys omits it.
	Paused bool `json:"paused,omitempty"`
	// Outbox is set only in a list of failing keys, for a key whose sent messages keep failing.
	Outbox *DurableOutbox `json:"outbox,omitempty"`
}

// DurableOutbox describes the messages that a durable key has sent, and that have not taken effect yet.
type DurableOutbox struct {
	// Failing are messages that keep failing, sorted by receiver.
	Failing []FailingMessage `json:"failing"`
}

// FailingMessage is a message between durable keys that keeps failing. Later messages from its sender to its receiver wait.
type FailingMessage struct {
	// To is the receiver's key.
	To string `json:"to"`
	// ToBase64 is the base64-encoded key, if it is not text. To then has U+FFFD for each invalid byte.
	ToBase64 string `json:"toBase64,omitempty"`
	// ToGroup is the receiver's group, if it is another one.
	ToGroup string `json:"toGroup,omitempty"`
	// Due is when the message was first due.
	Due time.Time `json:"due"`
	// NextTry is when it is delivered again.
	NextTry time.Time `json:"nextTry"`
	// Failures is the number of its deliveries that have failed.
	Failures int `json:"failures"`
	// LastError describes the last failure.
	LastError string `json:"lastError"`
}

// DurableAlarm is the alarm of a durable key.
type DurableAlarm struct {
	// At is the time for which it was set.
	At time.Time `json:"at"`
	// NextTry is when it is delivered again; omitted before its first delivery.
	NextTry time.Time `json:"nextTry,omitzero"`
	// Failures is the number of its deliveries that have failed.
	Failures int `json:"failures,omitempty"`
	// LastStatus is the HTTP status of the last failure; omitted if the owner did not respond, or with a gRPC error.
	LastStatus int `json:"lastStatus,omitempty"`
	// LastError describes the last failure, such as "status 500" or "no response within --alarm-timeout".
	LastError string `json:"lastError,omitempty"`
}

// DurableState is a durable key with a page of its values.
type DurableState struct {
	DurableKey
	// Values are sorted by name.
	Values []DurableValue `json:"values"`
	// Index has all of the key's index entries, sorted by index. Later pages omit it.
	Index []IndexEntry `json:"index,omitempty"`
	// AfterErasure is the ID of the key's last erasure before an export; omitted elsewhere, and for a key that was never erased.
	AfterErasure uint64 `json:"afterErasure,omitempty"`
	// Next is the cursor of the following values; omitted on the last page. Each page has its own revision.
	Next string `json:"next,omitempty"`
}

// DurableValue is a named value of a durable key.
type DurableValue struct {
	// Name is the value's name within its key.
	Name string `json:"name"`
	// JSON is the value as text, so that no decoder rounds its numbers.
	JSON string `json:"json"`
}

// DurableCounts counts a group's durable keys, and what waits for them.
type DurableCounts struct {
	// Group may have been deleted, because its keys outlive it.
	Group string `json:"group"`
	// Keys is the number of keys with values or an alarm.
	Keys int `json:"keys"`
	// Messages is the number of waiting messages, including those that are not due yet.
	Messages int `json:"messages"`
	// MessageBytes is about the size of one copy of them.
	MessageBytes int `json:"messageBytes,omitempty"`
	// Receipts is the number of receipts, which keep requests and messages from running twice.
	Receipts int `json:"receipts,omitempty"`
	// ReceiptBytes is about the size of one copy of them, with their stored responses.
	ReceiptBytes int `json:"receiptBytes,omitempty"`
	// IndexEntries is the number of entries in all of the group's indexes.
	IndexEntries int `json:"indexEntries,omitempty"`
	// IndexBytes is about the size of one copy of them.
	IndexBytes int `json:"indexBytes,omitempty"`
	// Tasks is the number of tasks whose results have not taken effect yet.
	Tasks int `json:"tasks,omitempty"`
	// LateAlarms is the number of alarms that have been due for 10 s. One that has failed is due at its next try.
	LateAlarms int `json:"lateAlarms"`
	// FailingAlarms is the number of alarms that keep failing, up to 1,000 for each node. A cancelled one counts for about another minute.
	FailingAlarms int `json:"failingAlarms"`
	// FailingMessages is the same for messages.
	FailingMessages int `json:"failingMessages"`
	// PausedKeys is the number of keys that an operator has paused.
	PausedKeys int `json:"pausedKeys,omitempty"`
	// Partial is true if some shards could not be counted, so that the figures are lower bounds.
	Partial bool `json:"partial,omitempty"`
}

// CountDurableKeys counts the durable keys of each group. It needs no right to their data.
func (c *Client) CountDurableKeys(ctx context.Context, opts ...Option) (*List[DurableCounts], error) {
	return c.get[List[DurableCounts]](ctx, path("durable-counts"), opts)
}

// ListDurableKeys lists a group's durable keys that begin with a prefix, also after the group was deleted. It needs the
// right to read the keyspace GROUP-data. WithFilter("failing", "true") lists the keys whose alarms or sent messages have failed most often,
// and WithFilter("paused", "true") the paused keys.
// WithFilter("empty", "true") lists the keys that have nothing but receipts or waiting messages.
func (c *Client) ListDurableKeys(ctx context.Context, group, prefix string, opts ...Option) (*List[DurableKey], error) {
	at := path("keyspaces", fsm.DurableDataName(group), "durable-keys")
	return c.get[List[DurableKey]](ctx, at, append([]Option{query("prefix", prefix)}, opts...))
}

// GetDurableKey reads a durable key with its alarm, and a page of the values whose names begin with a prefix.
func (c *Client) GetDurableKey(ctx context.Context, group, key, prefix string, opts ...Option) (*DurableState, error) {
	at := path("keyspaces", fsm.DurableDataName(group), "durable-state")
	return c.get[DurableState](ctx, at, append([]Option{query("key", key), query("prefix", prefix)}, opts...))
}

// DroppedResponses counts the stored responses that were dropped.
type DroppedResponses struct {
	// Responses is their number.
	Responses int `json:"responses"`
	// Bytes is the size of their headers and bodies.
	Bytes int `json:"bytes"`
}

// DropDurableResponses drops the headers and bodies of the responses that a group has stored for Idempotency-Keys. A repeated
// request then gets only its status, and does not run again. It is safe to repeat.
func (c *Client) DropDurableResponses(ctx context.Context, group string, opts ...Option) (*DroppedResponses, error) {
	at := path("keyspaces", fsm.DurableDataName(group), "durable-responses")
	return c.exchange[DroppedResponses](ctx, http.MethodDelete, at, nil, append([]Option{unkeyed}, opts...))
}
