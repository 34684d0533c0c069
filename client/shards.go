package client

import (
	"context"
	"net/http"
	"strconv"

	"github.com/pacelinehq/paceline/fsm"
)

// KeyspaceStatus describes the placement of a keyspace's shards.
type KeyspaceStatus struct {
	// Keyspace is the name of the keyspace.
	Keyspace string `json:"keyspace"`
	// Strategy is the partitioning strategy: "hash", "range" or "directory".
	Strategy string `json:"strategy"`
	// Shards is the number of shards.
	Shards int `json:"shards"`
	// Owned is the number of shards served by their owner.
	Owned int `json:"owned"`
	// Releasing is the number of shards that are about to move.
	Releasing int `json:"releasing"`
	// Unowned is the number of shards without a live owner.
	Unowned int `json:"unowned"`
	// Unserved is the number of Owned shards whose requests wait, because their owner fails its traffic check.
	Unserved int `json:"unserved,omitempty"`
	// Named are the shards that have names.
	Named []fsm.ShardView `json:"named,omitempty"`
	// Owners are the instances that own shards or are assigned some.
	Owners []ShardOwner `json:"owners"`
	// Replicas is the desired number of replicas per shard, if the nodes store the data.
	Replicas int `json:"replicas,omitempty"`
	// Settled is the number of shards whose replicas are on their target nodes.
	Settled int `json:"settled,omitempty"`
	// Moving is the number of shards that have enough replicas, but not on their target nodes.
	Moving int `json:"moving,omitempty"`
	// Short is the number of under-replicated shards.
	Short int `json:"short,omitempty"`
	// Leaderless is the number of shards that are currently unavailable.
	Leaderless int `json:"leaderless,omitempty"`
	// Replication is "multi" if all replicas accept writes, and empty if only one does.
	Replication string `json:"replication,omitempty"`
	// Nodes are the nodes that hold replicas or are assigned some.
	Nodes []ShardNode `json:"nodes,omitempty"`
	// Usage is what the keyspace takes in memory, if the nodes store the data.
	Usage *KeyspaceUsage `json:"usage,omitempty"`
	// Reshard is the change of the layout that is under way, or else the last one.
	Reshard *ReshardStatus `json:"reshard,omitempty"`
	// Explanation says what the keyspace waits for, if anything.
	Explanation string `json:"explanation"`
}

// KeyspaceUsage is what a keyspace takes in memory and on the disks.
type KeyspaceUsage struct {
	// Keys is the number of keys.
	Keys int64 `json:"keys"`
	// Expiring is the number of keys that have a time to live.
	Expiring int64 `json:"expiring"`
	// Bytes is the size of one copy of all keys and values, with an overhead for each key.
	Bytes int64 `json:"bytes"`
	// DiskOnlyBytes is the part of Bytes that takes no memory: the large values of durable keys.
	DiskOnlyBytes int64 `json:"diskOnlyBytes,omitempty"`
	// OverdueReceiptBytes is the size of the receipts of durable keys that are kept past the default idempotency TTL. They are
	// not part of Bytes, and count against no limit.
	OverdueReceiptBytes int64 `json:"overdueReceiptBytes,omitempty"`
	// QuotaBytes is the keyspace's quota, if it has one.
	QuotaBytes int64 `json:"quotaBytes,omitempty"`
	// Eviction is "noeviction", "volatile-ttl" or "allkeys-random".
	Eviction string `json:"eviction"`
	// Refused is the number of writes refused at the quota or at a node's limit since the nodes started.
	Refused int64 `json:"refused"`
	// Evicted is the number of keys evicted since the nodes started.
	Evicted int64 `json:"evicted"`
	// Silent lists the nodes that did not respond. The shards that they lead are not counted.
	Silent []string `json:"silent,omitempty"`
}

// ShardNode is a node that stores shards.
type ShardNode struct {
	Node string `json:"node"`
	// Leads is the number of shards that the node leads.
	Leads int `json:"leads"`
	// Replicas is the number of shards for which the node has every acknowledged write.
	Replicas int `json:"replicas"`
	// Coming is the number of shards that the node has yet to receive.
	Coming int `json:"coming"`
	// Behind is the number of shards for which the node is not yet known to have all writes, with multi replication.
	Behind int `json:"behind,omitempty"`
	// MemoryBytes is the memory that the keys and values of all keyspaces take on the node.
	MemoryBytes int64 `json:"memoryBytes,omitempty"`
	// MemoryLimitBytes is the node's limit for that; omitted if the node did not report one.
	MemoryLimitBytes int64 `json:"memoryLimitBytes,omitempty"`
	// DiskBytes is about what the keys and values of all keyspaces take on the node's disk, without their old versions.
	DiskBytes int64 `json:"diskBytes,omitempty"`
	// DiskLimitBytes is the value of DiskBytes from which large values of durable keys are refused; omitted if the node did not report one.
	DiskLimitBytes int64 `json:"diskLimitBytes,omitempty"`
}

// ShardOwner is an instance that owns shards.
type ShardOwner struct {
	Instance string `json:"instance"`
	Node     string `json:"node"`
	// Address is host:port; empty for an instance with turns.
	Address string `json:"address,omitempty"`
	// Shards is the number of shards that the instance owns, including Leaving.
	Shards int `json:"shards"`
	// Leaving is the number of shards that the instance must release, and Coming the number that it receives next.
	Leaving int `json:"leaving"`
	Coming  int `json:"coming"`
	// Pinned is the number of shards that are pinned to the instance, including those that it has yet to receive.
	Pinned int `json:"pinned,omitempty"`
}

// ReleaseRequest releases ownership of shards.
type ReleaseRequest struct {
	// Shards are the numbers and epochs of the shards to release. Shards that have a newer epoch are ignored.
	Shards []fsm.ReleasedShard `json:"shards"`
}

// PutKeyspace creates a keyspace, or changes what may change of it.
func (c *Client) PutKeyspace(ctx context.Context, k fsm.Keyspace, opts ...Option) (*fsm.Keyspace, error) {
	return c.exchange[fsm.Keyspace](ctx, http.MethodPut, path("keyspaces", k.Name), k, opts)
}

// GetKeyspace reads a keyspace.
func (c *Client) GetKeyspace(ctx context.Context, name string, opts ...Option) (*fsm.Keyspace, error) {
	return c.get[fsm.Keyspace](ctx, path("keyspaces", name), opts)
}

// ListKeyspaces lists the keyspaces.
func (c *Client) ListKeyspaces(ctx context.Context, opts ...Option) (*List[fsm.Keyspace], error) {
	return c.get[List[fsm.Keyspace]](ctx, path("keyspaces"), opts)
}

// DeleteKeyspace removes a keyspace. What the owners have stored is theirs.
func (c *Client) DeleteKeyspace(ctx context.Context, name string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("keyspaces", name), nil, opts)
}

// KeyspaceStatus reads how the shards of a keyspace are placed.
func (c *Client) KeyspaceStatus(ctx context.Context, name string, opts ...Option) (*KeyspaceStatus, error) {
	return c.get[KeyspaceStatus](ctx, path("keyspaces", name, "status"), opts)
}

// ListShards lists the shards of a keyspace by their numbers.
func (c *Client) ListShards(ctx context.Context, keyspace string, opts ...Option) (*List[fsm.ShardView], error) {
	return c.get[List[fsm.ShardView]](ctx, path("keyspaces", keyspace, "shards"), opts)
}

// GetShard reads one shard of a keyspace.
func (c *Client) GetShard(ctx context.Context, keyspace string, shard int, opts ...Option) (*fsm.ShardView, error) {
	return c.get[fsm.ShardView](ctx, path("keyspaces", keyspace, "shards", strconv.Itoa(shard)), opts)
}

// LookupKey finds the shard of a key, and its owner.
func (c *Client) LookupKey(ctx context.Context, keyspace, key string, opts ...Option) (*fsm.ShardView, error) {
	return c.get[fsm.ShardView](ctx, path("keyspaces", keyspace, "lookup"), append([]Option{query("key", key)}, opts...))
}

// InstanceShards reads which shards an instance owns; see [WithChange].
func (c *Client) InstanceShards(ctx context.Context, instance string, opts ...Option) (*fsm.InstanceShards, error) {
	return c.get[fsm.InstanceShards](ctx, path("instances", instance, "shards"), opts)
}

// ReleaseShards gives up shards of an instance, and returns what it has left. It may be
// repeated.
func (c *Client) ReleaseShards(ctx context.Context, instance, keyspace string, req ReleaseRequest, opts ...Option) (*fsm.InstanceShards, error) {
	return c.exchange[fsm.InstanceShards](ctx, http.MethodPost, path("instances", instance, "shards", keyspace, "release"), req, opts)
}
