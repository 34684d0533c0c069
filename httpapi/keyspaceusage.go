package httpapi

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/store"
)

// usageReporter is implemented by [Keys] that know what a keyspace takes in memory.
type usageReporter interface {
	Usage(ctx context.Context, keyspace string) (store.Usage, error)
}

// addUsage adds the memory of a keyspace and its nodes to a status, which is complete enough without it.
func (c *call) addUsage(st *client.KeyspaceStatus, k *fsm.Keyspace) {
	reporter, ok := c.s.cfg.Keys.(usageReporter)
	if !ok || k.Owners != "" {
		return
	}

	u, err := reporter.Usage(c.ctx, k.Name)
	if err != nil {
		return
	}

	st.Usage = &client.KeyspaceUsage{
		Keys: u.Keys, Expiring: u.Expiring, Bytes: u.Bytes, QuotaBytes: u.Quota, Eviction: u.Eviction, Refused: u.Refused, Evicted: u.Evicted, Silent: u.Silent,
	}
	for _, n := range u.Nodes {
		at := slices.IndexFunc(st.Nodes, func(row client.ShardNode) bool { return row.Node == n.Node })
		if at >= 0 {
			st.Nodes[at].MemoryBytes = n.Bytes
			st.Nodes[at].MemoryLimitBytes = n.Limit
		}
	}
}

// bufferReserver is implemented by [Keys] that limit how many large values a node reads at a time.
type bufferReserver interface {
	ReserveBuffer(ctx context.Context) (release func())
}

// reserveBuffer waits until the node has the memory for the request's body, if that may be large.
func (c *call) reserveBuffer(ctx context.Context) (release func()) {
	reserver, ok := c.s.cfg.Keys.(bufferReserver)
	length := c.gin.Request.ContentLength
	if !ok || (length >= 0 && length < store.LargeRequest) {
		return func() {}
	}
	return reserver.ReserveBuffer(ctx)
}
