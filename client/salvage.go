package client

import (
	"context"
	"net/http"
)

// Salvage describes the damaged stores of a cluster, and what they cannot bring back.
type Salvage struct {
	// Accepted is set if the request has accepted the losses. The stores then open by themselves.
	Accepted bool `json:"accepted"`
	// Stores are those that do not open, sorted by node.
	Stores []DamagedStore `json:"stores"`
	// Losses are sorted by keyspace. Shards that they do not list come back whole.
	Losses []SalvageLoss `json:"losses"`
	// Silent lists the nodes that may have the missing writes, and did not respond.
	Silent []string `json:"silent,omitempty"`
}

// DamagedStore is a node's store that does not open.
type DamagedStore struct {
	// Node has the store.
	Node string `json:"node"`
	// Advice says what the store is doing, or what it needs.
	Advice string `json:"advice"`
	// HasLoss is set if the store opens only after its loss is accepted.
	HasLoss bool `json:"hasLoss"`
}

// SalvageLoss lists the shards of a keyspace that a salvage cannot bring back whole.
type SalvageLoss struct {
	// Keyspace has the shards.
	Keyspace string `json:"keyspace"`
	// LostShards are known to lack writes.
	LostShards []int `json:"lostShards,omitempty"`
	// MissingChanges counts the stored changes that are known to be missing from them. One write can be several changes.
	MissingChanges uint64 `json:"missingChanges"`
	// ShardsInDoubt may lack writes, or may be complete.
	ShardsInDoubt []int `json:"shardsInDoubt,omitempty"`
}

// SalvageStores reports what the damaged stores cannot bring back. With acceptLoss, they go on without that data.
func (c *Client) SalvageStores(ctx context.Context, acceptLoss bool, opts ...Option) (*Salvage, error) {
	if acceptLoss {
		opts = append(opts, query("acceptLoss", "true"))
	}
	return c.exchange[Salvage](ctx, http.MethodPost, path("stores", "salvage"), nil, append(opts, unkeyed))
}
