package client

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Erasure is the progress of removing deleted and overwritten values of durable keys from the nodes' files.
type Erasure struct {
	// ID names the erasure in the requests that follow it. It covers the values that were deleted before its first request.
	ID string `json:"id"`
	// Confirmed is true once every node has confirmed it.
	Confirmed bool `json:"confirmed"`
	// Nodes are those that have a store, sorted by name.
	Nodes []ErasureNode `json:"nodes"`
	// Remaining are the places that an erasure does not reach, and that may still have the values.
	Remaining []ErasurePlace `json:"remaining"`
}

// ErasureNode is one node's part in an erasure.
type ErasureNode struct {
	// Node is the node's name.
	Node string `json:"node"`
	// Confirmed is true if the files of its store no longer have the values.
	Confirmed bool `json:"confirmed"`
	// Down is true if the node is down. It cannot confirm before it returns.
	Down bool `json:"down,omitempty"`
	// Percent is the share of its shards that it has written again.
	Percent int `json:"percent"`
	// Obstacle says why it cannot go on; omitted if it can.
	Obstacle string `json:"obstacle,omitempty"`
}

// ErasurePlace is a place that may still have erased values.
type ErasurePlace struct {
	// Kind is "set_aside", "lost_keyspace", "backups", "logs", "other_keys" or "removed_nodes".
	Kind string `json:"kind"`
	// Node has the place; omitted unless it is on one node.
	Node string `json:"node,omitempty"`
	// Name is the path of a directory, or a lost keyspace; omitted for other places.
	Name string `json:"name,omitempty"`
	// Description names the place in words.
	Description string `json:"description"`
}

// EraseDeletedValues has every node remove the deleted and overwritten values of durable keys from its files, and returns the
// progress after a few seconds. Pass no ID at first, and repeat the call with the result's ID until that is confirmed.
// It needs the right to delete the keyspace GROUP-data, which need not exist any more. The nodes clear their whole history of turns.
func (c *Client) EraseDeletedValues(ctx context.Context, group, id string, opts ...Option) (*Erasure, error) {
	at := path("keyspaces", fsm.DurableDataName(group), "durable-erasure")
	return c.exchange[Erasure](ctx, http.MethodPost, at, nil, append([]Option{query("id", id), unkeyed}, opts...))
}

// ErasureRequest names the keys that an erasure is for. It deletes none of them.
type ErasureRequest struct {
	// KeysBase64 are up to 256 base64-encoded keys. The nodes remove only what concerns those from their history of turns.
	// Without keys, they clear that for all groups. Each repeat of the request needs the same keys.
	KeysBase64 []string `json:"keysBase64,omitempty"`
}

// EraseDeletedKeys is [Client.EraseDeletedValues] for some deleted keys, and keeps the history of the others.
func (c *Client) EraseDeletedKeys(ctx context.Context, group, id string, r ErasureRequest, opts ...Option) (*Erasure, error) {
	at := path("keyspaces", fsm.DurableDataName(group), "durable-erasure")
	return c.exchange[Erasure](ctx, http.MethodPost, at, r, append([]Option{query("id", id), unkeyed}, opts...))
}

// ErasedKeysQuery asks which of some durable keys the cluster has erased.
type ErasedKeysQuery struct {
	// KeysBase64 are 1 to 256 base64-encoded keys.
	KeysBase64 []string `json:"keysBase64"`
	// After is the time of a backup's state. Only later erasures count; omitted for all erasures.
	After time.Time `json:"after,omitzero"`
	// AfterIndex is the log index of that state. It orders the erasures that have the same time.
	AfterIndex uint64 `json:"afterIndex,omitempty"`
}

// ErasedKeys are the keys of a query that the cluster has erased.
type ErasedKeys struct {
	// KeysBase64 are the erased keys, as the query has them.
	KeysBase64 []string `json:"keysBase64"`
	// Erasures has the ID of the last erasure of each of these keys, by its base64.
	Erasures map[string]uint64 `json:"erasures,omitempty"`
	// Complete is false if the cluster has forgotten erasures of that period, so that other keys may have been erased too.
	Complete bool `json:"complete"`
}

// FindErasedKeys returns the keys of a query that were erased in a group. It needs the right to read
// the keyspace GROUP-data, which need not exist any more.
func (c *Client) FindErasedKeys(ctx context.Context, group string, q ErasedKeysQuery, opts ...Option) (*ErasedKeys, error) {
	at := path("keyspaces", fsm.DurableDataName(group), "durable-erased-keys")
	return c.exchange[ErasedKeys](ctx, http.MethodPost, at, q, append([]Option{unkeyed}, opts...))
}
