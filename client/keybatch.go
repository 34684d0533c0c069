package client

import (
	"context"
	"net/http"

	"github.com/pacelinehq/paceline/fsm"
)

// MaxBatchKeys is the most keys of a [KeyBatch].
const MaxBatchKeys = 1000

// KeyBatch is keys to write with one request. The writes succeed or fail one by one.
type KeyBatch struct {
	// Items are 1 to 1,000 keys.
	Items []BatchKey `json:"items"`
	// Overwrite replaces keys that exist. By default they are skipped.
	Overwrite bool `json:"overwrite,omitempty"`
}

// BatchKey is a key of a batch, with its value.
type BatchKey struct {
	// KeyBase64 is the base64-encoded key.
	KeyBase64 string `json:"keyBase64"`
	// Base64 is the base64-encoded value. It is required, and "" for an empty value.
	Base64 *string `json:"base64"`
	// TTL is how long the value is kept. By default it does not expire.
	TTL fsm.Duration `json:"ttl,omitempty"`
}

// KeyBatchResult says what became of the keys of a batch.
type KeyBatchResult struct {
	// Written is the number of keys that were written.
	Written int `json:"written"`
	// Skipped is the number of keys that existed already.
	Skipped int `json:"skipped"`
	// Failed are the positions, from 0, of the items that were not written, or may not have been.
	Failed []int `json:"failed,omitempty"`
	// Problem is why the first of them failed.
	Problem *Problem `json:"problem,omitempty"`
}

// PutKeys writes a batch of keys.
func (c *Client) PutKeys(ctx context.Context, keyspace string, batch KeyBatch, opts ...Option) (*KeyBatchResult, error) {
	return c.exchange[KeyBatchResult](ctx, http.MethodPost, path("keyspaces", keyspace, "import"), batch, append(opts, unkeyed))
}
