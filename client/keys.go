package client

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// KeyInfo describes a value.
type KeyInfo struct {
	// Key is the key of the value.
	Key string `json:"key"`
	// Revision is that of the write. Each later write of the key has a higher one.
	Revision uint64 `json:"revision"`
	// ExpiresAt is when the value is deleted.
	ExpiresAt time.Time `json:"expiresAt,omitzero"`
}

// KeyValue is a key with its value.
type KeyValue struct {
	KeyInfo
	// Value is the value if it is text.
	Value string `json:"value,omitempty"`
	// Base64 is the value if it is not.
	Base64 string `json:"base64,omitempty"`
}

// Recovered says how many shards are served again.
type Recovered struct {
	// Shards is their number.
	Shards int `json:"shards"`
}

// ShardLoad is what a shard has and is asked for.
type ShardLoad struct {
	// Shard is the number of the shard.
	Shard int `json:"shard"`
	// Node leads the shard.
	Node string `json:"node"`
	// Keys is how many values there are.
	Keys int `json:"keys"`
	// Bytes is what they take in the memory of each replica.
	Bytes int `json:"bytes"`
	// Requests is how many came each second, as an average of the last ten seconds.
	Requests float64 `json:"requests"`
	// Used is when the last request came, if there was one since the node leads.
	Used time.Time `json:"used,omitzero"`
}

// KeyspaceLoad is what the shards of a keyspace have and are asked for.
type KeyspaceLoad struct {
	// Keys is how many values all shards have.
	Keys int `json:"keys"`
	// Bytes is what they take in memory, each replica.
	Bytes int `json:"bytes"`
	// Requests is how many came each second.
	Requests float64 `json:"requests"`
	// Silent are nodes that lead shards and did not answer; "none" stands for shards without a leader. What they have is left out.
	Silent []string `json:"silent,omitempty"`
	// Shards are the greatest ones.
	Shards []ShardLoad `json:"shards"`
}

// KeyspaceLoad returns the greatest shards of a keyspace by requests, keys or bytes.
func (c *Client) KeyspaceLoad(ctx context.Context, keyspace, by string, limit int, opts ...Option) (*KeyspaceLoad, error) {
	opts = append(opts, query("by", by))
	if limit > 0 {
		opts = append(opts, query("limit", strconv.Itoa(limit)))
	}
	return get[KeyspaceLoad](ctx, c, path("keyspaces", keyspace, "load"), opts)
}

// ReshardRequest asks for more shards.
type ReshardRequest struct {
	// Shards is how many there are to be: a power of two, and not fewer than there are.
	Shards int `json:"shards"`
}

// ReshardKeyspace splits the shards of a keyspace until there are so many, while all of them serve. It may be repeated.
func (c *Client) ReshardKeyspace(ctx context.Context, keyspace string, shards int, opts ...Option) (*fsm.Keyspace, error) {
	return send[fsm.Keyspace](ctx, c, http.MethodPost, path("keyspaces", keyspace, "reshard"), ReshardRequest{shards}, append(opts, unkeyed))
}

// RecoverKeyspace serves shards again whose replicas are lost, from the newest data that is left. It is refused while a node
// cannot be asked for its data, unless the loss of that is accepted.
func (c *Client) RecoverKeyspace(ctx context.Context, keyspace string, acceptLoss bool, opts ...Option) (*Recovered, error) {
	if acceptLoss {
		opts = append(opts, query("acceptLoss", "true"))
	}
	return send[Recovered](ctx, c, http.MethodPost, path("keyspaces", keyspace, "recover"), nil, append(opts, unkeyed))
}

// GetKey reads the value of a key in a keyspace whose data the nodes keep.
func (c *Client) GetKey(ctx context.Context, keyspace, key string, opts ...Option) ([]byte, KeyInfo, error) {
	resp, value, err := c.fetch(ctx, newRequest(http.MethodGet, path("keyspaces", keyspace, "keys", key), opts))
	if err != nil {
		return nil, KeyInfo{}, err
	}
	info := KeyInfo{Key: key, Revision: metaOf(resp).Revision}
	info.ExpiresAt, _ = time.Parse(time.RFC3339Nano, resp.Header.Get(HeaderExpiresAt))
	return value, info, nil
}

// PutKey writes the value of a key. It is kept for ttl, or for ever when that is 0. A write that may have been
// applied is not sent again: somebody may have changed the value since.
func (c *Client) PutKey(ctx context.Context, keyspace, key string, value []byte, ttl time.Duration, opts ...Option) (*KeyInfo, error) {
	if ttl != 0 {
		opts = append(opts, query("ttl", ttl.String()))
	}
	return send[KeyInfo](ctx, c, http.MethodPut, path("keyspaces", keyspace, "keys", key), nil, append(opts, withBody(value), unkeyed))
}

// DeleteKey deletes a key; see [Client.PutKey].
func (c *Client) DeleteKey(ctx context.Context, keyspace, key string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("keyspaces", keyspace, "keys", key), nil, append(opts, unkeyed))
}

// ListKeys lists keys with their values, in the order of the keys.
func (c *Client) ListKeys(ctx context.Context, keyspace, prefix string, opts ...Option) (*List[KeyValue], error) {
	return get[List[KeyValue]](ctx, c, path("keyspaces", keyspace, "keys"), append([]Option{query("prefix", prefix)}, opts...))
}
