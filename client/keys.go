package client

import (
	"context"
	"net/http"
	"strconv"
	"time"
)

// KeyInfo describes a value.
type KeyInfo struct {
	// Key is the key of the value.
	Key string `json:"key"`
	// Revision is the revision of the write. It increases with every write of the key.
	Revision uint64 `json:"revision"`
	// ExpiresAt is when the value expires.
	ExpiresAt time.Time `json:"expiresAt,omitzero"`
}

// KeyValue is a key with its value.
type KeyValue struct {
	KeyInfo
	// KeyBase64 is the base64-encoded key, if it is not text. A list then has U+FFFD in Key for each invalid byte.
	KeyBase64 string `json:"keyBase64,omitempty"`
	// Value is the value if it is text.
	Value string `json:"value,omitempty"`
	// Base64 is the base64-encoded value, if it is not text.
	Base64 string `json:"base64,omitempty"`
}

// Recovered reports how many shards are available again.
type Recovered struct {
	// Shards is the number of recovered shards.
	Shards int `json:"shards"`
	// Empty is how many of them came back empty, because no reachable node had data for them.
	Empty *int `json:"empty,omitempty"`
	// Lost is how many of the empty shards may have had keys. Of the others, a replica without keys has survived.
	Lost *int `json:"lost,omitempty"`
}

// ShardLoad is the size and request rate of a shard.
type ShardLoad struct {
	// Shard is the number of the shard.
	Shard int `json:"shard"`
	// Name is the shard's name, if it has one.
	Name string `json:"name,omitempty"`
	// Owner is the instance that owns the shard, if the keyspace has owners. The proxies then count the requests, and
	// Keys, Bytes and Used are unknown.
	Owner string `json:"owner,omitempty"`
	// Node is the shard's leader, or where its owner runs.
	Node string `json:"node"`
	// Keys is the number of keys.
	Keys int `json:"keys"`
	// Bytes is the memory used per replica.
	Bytes int `json:"bytes"`
	// Requests is the number of requests per second, averaged over the last ten seconds.
	Requests float64 `json:"requests"`
	// Used is the time of the last request, if there was one since the node became the shard's leader.
	Used time.Time `json:"used,omitzero"`
}

// KeyspaceLoad is the size and request rate of a keyspace's shards.
type KeyspaceLoad struct {
	// Keys is the number of keys in all shards.
	Keys int `json:"keys"`
	// Bytes is the memory used per replica.
	Bytes int `json:"bytes"`
	// Requests is the number of requests per second.
	Requests float64 `json:"requests"`
	// Silent lists the shard leaders that did not respond; "none" represents shards without a leader. Their shards are
	// excluded from the figures. For a keyspace with owners, it lists the nodes whose requests are not included.
	Silent []string `json:"silent,omitempty"`
	// Shards are the top shards by the requested measure, in descending order.
	Shards []ShardLoad `json:"shards"`
}

// KeyspaceLoad returns the greatest shards of a keyspace by requests, keys or bytes.
func (c *Client) KeyspaceLoad(ctx context.Context, keyspace, by string, limit int, opts ...Option) (*KeyspaceLoad, error) {
	opts = append(opts, query("by", by))
	if limit > 0 {
		opts = append(opts, query("limit", strconv.Itoa(limit)))
	}
	return c.get[KeyspaceLoad](ctx, path("keyspaces", keyspace, "load"), opts)
}

// RecoverKeyspace serves shards again whose replicas are lost, from the newest data that is left. It is refused while a node
// cannot be asked for its data, unless the loss of that is accepted.
func (c *Client) RecoverKeyspace(ctx context.Context, keyspace string, acceptLoss bool, opts ...Option) (*Recovered, error) {
	if acceptLoss {
		opts = append(opts, query("acceptLoss", "true"))
	}
	return c.exchange[Recovered](ctx, http.MethodPost, path("keyspaces", keyspace, "recover"), nil, append(opts, unkeyed))
}

// GetKey reads the value of a key in a keyspace whose data the nodes keep. It blocks with [WithChange], or with
// [WithIndex] of the key's revision; [Client.WaitKey] is simpler.
func (c *Client) GetKey(ctx context.Context, keyspace, key string, opts ...Option) ([]byte, KeyInfo, error) {
	r := newRequest(http.MethodGet, path("keyspaces", keyspace, "keys", key), opts)
	resp, value, err := c.fetch(ctx, r)
	if err != nil {
		return nil, KeyInfo{}, err
	}
	if resp.StatusCode == http.StatusNotModified && r.query.Has("index") {
		return nil, KeyInfo{}, ErrNotModified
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
	return c.exchange[KeyInfo](ctx, http.MethodPut, path("keyspaces", keyspace, "keys", key), nil, append(opts, withBody(value), unkeyed))
}

// DeleteKey deletes a key; see [Client.PutKey].
func (c *Client) DeleteKey(ctx context.Context, keyspace, key string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("keyspaces", keyspace, "keys", key), nil, append(opts, unkeyed))
}

// ListKeys lists keys with their values, in the order of the keys.
func (c *Client) ListKeys(ctx context.Context, keyspace, prefix string, opts ...Option) (*List[KeyValue], error) {
	return c.get[List[KeyValue]](ctx, path("keyspaces", keyspace, "keys"), append([]Option{query("prefix", prefix)}, opts...))
}
