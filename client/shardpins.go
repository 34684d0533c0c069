package client

import (
	"context"
	"net/http"
	"strconv"

	"github.com/pacelinehq/paceline/fsm"
)

// PinRequest pins a shard to an instance.
type PinRequest struct {
	// Instance is the full ID of a healthy instance of the group that owns the keyspace.
	Instance string `json:"instance"`
}

// IfGeneration pins or unpins a shard only if the keyspace still has this [fsm.Keyspace.Generation], because a reshard
// renumbers the shards.
func IfGeneration(generation uint64) Option {
	return query("generation", strconv.FormatUint(generation, 10))
}

// PinShard pins a shard of a keyspace with owners to an instance. It returns before the present owner has released the
// shard; [Client.GetShard] shows the handover.
func (c *Client) PinShard(ctx context.Context, keyspace string, shard int, req PinRequest, opts ...Option) (*fsm.ShardView, error) {
	return c.exchange[fsm.ShardView](ctx, http.MethodPut, path("keyspaces", keyspace, "shards", strconv.Itoa(shard), "pin"), req, opts)
}

// UnpinShard removes the pin of a shard, if it has one.
func (c *Client) UnpinShard(ctx context.Context, keyspace string, shard int, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("keyspaces", keyspace, "shards", strconv.Itoa(shard), "pin"), nil, opts)
}
