package durablekeys

import (
	"context"
	"time"
)

// Inspector reads durable keys for operators: without a fence, and also after their group was deleted.
type Inspector interface {
	// List returns the first keys that begin with a prefix and follow another key, and whether there are more. Keys without
	// values or alarm do not exist. The order is stable, and not quite that of the keys' bytes.
	List(ctx context.Context, group, prefix, after string, limit int) (keys []Summary, hasMore bool, err error)
	// ListPaused is List for the names of the paused keys, which need not exist.
	ListPaused(ctx context.Context, group, prefix, after string, limit int) (keys []string, hasMore bool, err error)
	Inspect(ctx context.Context, group, key string, q Query) (Details, error)

	IndexReader
	// NextIndex returns the first name after another one of an index that has entries; "" if there is none.
	NextIndex(ctx context.Context, group, after string) (index string, err error)
}

// Summary describes a key without its values.
type Summary struct {
	Key      string
	Revision uint64
	// Count is the number of values, and Bytes the size of their names and JSON.
	Count, Bytes int
	Alarm        Alarm
	// The last three fields are not set by [Inspector.List]. Tasks includes results, and Listeners includes closing turns.
	IsPaused         bool
	Tasks, Listeners int
}

// Details is a key with the values that a [Query] has selected.
type Details struct {
	Summary
	Values  []Value
	HasMore bool
	// Index has all the key's index entries, in the order of [Whole.Index]. [Inspector.Inspect] sets it for a query without After.
	Index []IndexEntry
}

// Alarm is the alarm of a key, with its deliveries. It is zero for none.
type Alarm struct {
	// ID is the revision that set the alarm.
	ID uint64
	// TurnID is the ID of its turn. It is "" if the alarm was set below feature level 17, or by the storage protocol.
	TurnID string
	// At is the time for which it was set, and NextTry when it is, or was, due for its next delivery.
	At, NextTry time.Time
	// IsRinging says that its deliveries have begun. The program no longer sees it then.
	IsRinging bool
	Tries
}

// State returns what the key's program sees. A ringing alarm is left out: a program that saw it would rely on it for work
// that its handler has already looked for.
func (d Details) State() State {
	s := State{Revision: d.Revision, Values: d.Values, HasMore: d.HasMore}
	if !d.Alarm.IsRinging {
		s.Alarm = d.Alarm.At
	}
	return s
}

// LateAfter is the delay from which alarms and messages are late.
const LateAfter = 10 * time.Second

// GaveUpWindow is for how long `status` counts a task whose last attempt has failed.
const GaveUpWindow = time.Hour

// Counts counts what some shards of a group's durable keys have. Nodes exchange it as JSON.
type Counts struct {
	// Keys have values or an alarm. Messages have not taken effect yet, and need not be due.
	Keys     int `json:"keys"`
	Messages int `json:"messages"`
	// LateAlarms have been due for [LateAfter]. One that has failed is due at its next try.
	LateAlarms int `json:"lateAlarms"`
	// PausedKeys need not have values or an alarm.
	PausedKeys int `json:"pausedKeys,omitempty"`
	// Tasks includes those whose results have not taken effect yet.
	Tasks int `json:"tasks,omitempty"`
	// Receipts and MessageBytes are about the memory of those entries.
	Receipts     Size `json:"receipts,omitzero"`
	MessageBytes int  `json:"messageBytes,omitempty"`
	// IndexEntries are those of all indexes. Their bytes leave out the keys' lists of their entries.
	IndexEntries Size `json:"indexEntries,omitzero"`
}

// Add adds the counts of further shards.
func (c *Counts) Add(more Counts) {
	c.Keys += more.Keys
	c.Messages += more.Messages
	c.LateAlarms += more.LateAlarms
	c.PausedKeys += more.PausedKeys
	c.Tasks += more.Tasks
	c.Receipts.Add(more.Receipts)
	c.MessageBytes += more.MessageBytes
	c.IndexEntries.Add(more.IndexEntries)
}

// Census has the counts of a group. Unless it is complete, they are lower bounds.
type Census struct {
	Counts
	Group      string
	IsComplete bool
}

// Counter counts durable keys, without reading them one by one.
type Counter interface {
	// CountDurableKeys returns a census of each group that has durable keys, or had them until its deletion.
	CountDurableKeys(ctx context.Context) []Census
}
