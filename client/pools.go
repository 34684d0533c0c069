package client

import (
	"context"
	"net/http"

	"github.com/pacelinehq/paceline/fsm"
)

// Pool is a node pool with its machines.
type Pool struct {
	fsm.NodePool
	// Counts are the numbers of its machines by state.
	Counts PoolCounts `json:"counts"`
	// Machines are its machines, by ID. A listing omits those that were deleted.
	Machines []fsm.PoolMachine `json:"machines"`
}

// PoolCounts counts the machines of a pool. Their sum is what the pool's max limits.
type PoolCounts struct {
	// Nodes is the number of machines that have joined and stay, including those whose node is down.
	Nodes int `json:"nodes"`
	// Joining is the number of machines that were requested and have not joined yet.
	Joining int `json:"joining"`
	// Leaving is the number of machines that are being drained or deleted.
	Leaving int `json:"leaving"`
}

// PoolSummary is one node pool of a [Status].
type PoolSummary struct {
	Name string `json:"name"`
	// Min is the fewest nodes that the pool keeps.
	Min int `json:"min"`
	// Max is the most machines that the pool has.
	Max int `json:"max"`
	// Counts are the numbers of its machines by state.
	Counts PoolCounts `json:"counts"`
	// Suspended is true while the pool neither creates nor removes nodes.
	Suspended bool `json:"suspended,omitempty"`
	// Deleting is true from the pool's deletion until its last machine is gone.
	Deleting bool `json:"deleting,omitempty"`
	// Waiting says why the pool does not grow or shrink although it should.
	Waiting []string `json:"waiting,omitempty"`
}

// HiddenProviderError replaces the text of a provider's error for callers who are not admins.
const HiddenProviderError = "only admins can see this error"

// PutPool creates or replaces a node pool.
func (c *Client) PutPool(ctx context.Context, p fsm.NodePool, opts ...Option) (*fsm.NodePool, error) {
	return c.exchange[fsm.NodePool](ctx, http.MethodPut, path("pools", p.Name), p, opts)
}

// PatchPool changes some fields of a node pool by a JSON merge patch.
func (c *Client) PatchPool(ctx context.Context, name string, fields any, opts ...Option) (*fsm.NodePool, error) {
	return c.patch[fsm.NodePool](ctx, path("pools", name), fields, opts)
}

// GetPool reads a node pool with its machines, including those that were deleted recently.
func (c *Client) GetPool(ctx context.Context, name string, opts ...Option) (*Pool, error) {
	return c.get[Pool](ctx, path("pools", name), opts)
}

// ListPools lists the node pools with the machines that exist.
func (c *Client) ListPools(ctx context.Context, opts ...Option) (*List[Pool], error) {
	return c.get[List[Pool]](ctx, path("pools"), opts)
}

// DeletePool drains a pool's nodes and deletes their machines. It does not wait: the pool exists
// until its last machine is gone.
func (c *Client) DeletePool(ctx context.Context, name string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("pools", name), nil, opts)
}

// UndeletePool cancels the deletion of a pool that still exists, and undrains its nodes. Machines that are
// already being deleted still go.
func (c *Client) UndeletePool(ctx context.Context, name string, opts ...Option) error {
	return c.act(ctx, http.MethodPost, path("pools", name, "undelete"), nil, opts)
}

// DiscardPoolMachine gives up a machine whose node is down. The machine is deleted with all data on it.
func (c *Client) DiscardPoolMachine(ctx context.Context, pool, id string, opts ...Option) error {
	return c.act(ctx, http.MethodPost, path("pools", pool, "machines", id, "discard"), nil, opts)
}
