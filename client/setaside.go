package client

import (
	"context"
	"encoding/json"
	"net/http"
	"time"
)

// SetAsideCopy is a replica whose keys a node has saved to a file, because it may have had writes that the live shard lacks.
type SetAsideCopy struct {
	// Node has the copy on its disk.
	Node string `json:"node"`
	// Name is the name of the file in the directory store.set-aside of the node's data directory.
	Name string `json:"name"`
	// Keyspace is the name of the keyspace, which may no longer exist.
	Keyspace string `json:"keyspace"`
	// Shard is the number that the shard had then.
	Shard int `json:"shard"`
	// SavedAt is when the node saved the copy.
	SavedAt time.Time `json:"savedAt"`
	// Bytes is the size of the file.
	Bytes int64 `json:"bytes"`
	// Verdict is "lost" (the copy has committed writes that the live shard lacked), "in_doubt" (keys differed after the
	// cluster had lost a part of its history), "unconfirmed" (keys differed, but their writes may never have been
	// acknowledged), "no_loss", "pending" (not compared yet), "unknown" (saved by release 0.6.0 or earlier)
	// or "obsolete" (keys of a multi-writer keyspace that the other replicas had deleted).
	Verdict string `json:"verdict"`
	// Differing is the number of keys that differed from the live shard at the time of the verdict.
	Differing int `json:"differing"`
	// Acknowledged is true once an admin has acknowledged the copy.
	Acknowledged bool `json:"acknowledged"`
}

// The verdicts of a [SetAsideCopy].
const (
	SetAsideLost        = "lost"
	SetAsideInDoubt     = "in_doubt"
	SetAsideUnconfirmed = "unconfirmed"
	SetAsideNoLoss      = "no_loss"
	SetAsidePending     = "pending"
	SetAsideUnknown     = "unknown"
	SetAsideObsolete    = "obsolete"
)

// SetAsideList has copies that nodes have set aside.
type SetAsideList struct {
	// Items are sorted by keyspace, shard, node and name.
	Items []SetAsideCopy `json:"items"`
	// SilentNodes did not respond, and may have more copies.
	SilentNodes []string `json:"silentNodes,omitempty"`
}

// SetAsideKey is a key that differs between a copy that was set aside and the live keyspace.
type SetAsideKey struct {
	// Key is the key; for durable keys, as requests have it.
	Key string `json:"key"`
	// KeyBase64 is the base64-encoded key, if it is not text. Key then has U+FFFD for each invalid byte.
	KeyBase64 string `json:"keyBase64,omitempty"`
	// State is "undone" (the live key is provably older), "missing" (there is no live key, and a client may have deleted it
	// since) or "changed" (the live key may have been written since).
	State string `json:"state"`
	// Copy names the copy, as NODE/NAME.
	Copy string `json:"copy"`
	// Ambiguous is true if another copy has another version of the key, and it is not known which one is newer.
	Ambiguous bool `json:"ambiguous,omitempty"`
	// Committed is true if the copy's version is known to have been committed. Otherwise its write may never have been acknowledged.
	Committed bool `json:"committed"`
	// LostMessages is true for every durable key, because its lost writes may have sent or received messages. Writing the key back
	// restores neither those nor their receipts, so a transfer may then be lost, or count twice.
	LostMessages bool `json:"lostMessages,omitempty"`
	// Saved is the key in the copy; omitted if it was deleted there.
	Saved *SetAsideVersion `json:"saved,omitempty"`
	// Live is the key in the keyspace; omitted if there is none.
	Live *SetAsideVersion `json:"live,omitempty"`
}

// The states of a [SetAsideKey].
const (
	KeyUndone  = "undone"
	KeyMissing = "missing"
	KeyChanged = "changed"
)

// SetAsideVersion is one side of a [SetAsideKey].
type SetAsideVersion struct {
	Revision uint64 `json:"revision"`
	// Value is the value of an ordinary key, if it is text.
	Value string `json:"value,omitempty"`
	// Base64 is the base64-encoded value, if it is not text.
	Base64 string `json:"base64,omitempty"`
	// ExpiresAt is when the value expires.
	ExpiresAt time.Time `json:"expiresAt,omitzero"`
	// Values are those of a durable key, sorted by name.
	Values []DurableValue `json:"values,omitempty"`
	// Index has the index entries of a durable key, without that key.
	Index []IndexEntry `json:"index,omitempty"`
	// Alarm is the time of a durable key's alarm.
	Alarm time.Time `json:"alarm,omitzero"`
}

// SetAsideDiffLine is a line of the response to a comparison. The last line has done or a problem.
type SetAsideDiffLine struct {
	Key *SetAsideKey `json:"key,omitempty"`
	// Done has the copies that were compared.
	Done    *SetAsideList `json:"done,omitempty"`
	Problem *Problem      `json:"problem,omitempty"`
}

// ListSetAside lists the copies that the nodes have set aside: those of a keyspace, or with "" all.
func (c *Client) ListSetAside(ctx context.Context, keyspace string, opts ...Option) (*SetAsideList, error) {
	return c.get[SetAsideList](ctx, path("set-aside"), append([]Option{WithFilter("keyspace", keyspace)}, opts...))
}

// DiffSetAside passes to take each key whose newest version in a keyspace's copies differs from the live one, and returns the
// copies that it has compared. These are all that are not acknowledged, unless WithFilter("copy", …) names a NODE or a NODE/NAME.
func (c *Client) DiffSetAside(ctx context.Context, keyspace string, take func(SetAsideKey) error, opts ...Option) (*SetAsideList, error) {
	resp, err := c.send(ctx, newRequest(http.MethodGet, path("set-aside", keyspace, "diff"), opts))
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()

	lines := json.NewDecoder(resp.Body)
	for {
		var line SetAsideDiffLine
		if err := lines.Decode(&line); err != nil {
			return nil, unreachable(ctx, resp.Request.URL.Host, err)
		}

		switch {
		case line.Problem != nil:
			return nil, line.Problem
		case line.Done != nil:
			return line.Done, nil
		case line.Key != nil:
			if err := take(*line.Key); err != nil {
				return nil, err
			}
		}
	}
}

// AcknowledgeSetAside acknowledges a keyspace's copies, which ends its finding keys_lost, and returns all of them. A copy whose
// verdict is pending stays as it is.
func (c *Client) AcknowledgeSetAside(ctx context.Context, keyspace string, opts ...Option) (*SetAsideList, error) {
	return c.exchange[SetAsideList](ctx, http.MethodPost, path("set-aside", keyspace, "acknowledge"), nil, append(opts, unkeyed))
}

// DeleteSetAside deletes the files of a keyspace's copies, and returns the copies that are left: those whose verdict is pending, and
// those with a loss that is not acknowledged.
func (c *Client) DeleteSetAside(ctx context.Context, keyspace string, opts ...Option) (*SetAsideList, error) {
	return c.exchange[SetAsideList](ctx, http.MethodDelete, path("set-aside", keyspace), nil, append(opts, unkeyed))
}
