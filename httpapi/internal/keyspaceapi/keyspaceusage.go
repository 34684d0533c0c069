package keyspaceapi

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

func (h *Handlers) listKeyspaceUsage(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}

	var usage map[string]store.Usage
	if h.deps.Keys != nil {
		usage = h.deps.Keys.RecentUsage()
		if usage == nil {
			return fsm.Errorf(fsm.Unavailable, "store", "", "of this node is closed").WithHint("ask another node")
		}
	}

	listed := func(yield func(string, *fsm.Keyspace) bool) {
		for name, k := range s.Keyspaces.From(p.FirstKey()) {
			if !k.IsReshardTarget() && !yield(name, k) {
				return
			}
		}
	}
	return api.ListPage(c, p, api.MapRows(listed, func(k *fsm.Keyspace) *client.KeyspaceMemory {
		return &client.KeyspaceMemory{Keyspace: k.Name, Bytes: usage[k.Name].Bytes, DiskOnlyBytes: usage[k.Name].DiskOnly}
	}), nil, nil)
}

// addUsage adds the memory and the disk space of a keyspace and its nodes to a status, which is complete enough without it.
func (h *Handlers) addUsage(c *api.Call, st *client.KeyspaceStatus, k *fsm.Keyspace) {
	if h.deps.Keys == nil || k.HasOwners() {
		return
	}

	u, err := h.deps.Keys.Usage(c.Ctx, k.Name)
	if err != nil {
		return
	}

	st.Usage = &client.KeyspaceUsage{
		Keys: u.Keys, Expiring: u.Expiring, Bytes: u.Bytes, DiskOnlyBytes: u.DiskOnly, OverdueReceiptBytes: u.Overdue, QuotaBytes: u.Quota,
		Eviction: u.Eviction, Refused: u.Refused, Evicted: u.Evicted, Silent: u.Silent,
	}
	for _, n := range u.Nodes {
		at := slices.IndexFunc(st.Nodes, func(row client.ShardNode) bool { return row.Node == n.Node })
		if at >= 0 {
			st.Nodes[at].MemoryBytes = n.Bytes
			st.Nodes[at].MemoryLimitBytes = n.Limit
			st.Nodes[at].DiskBytes = n.DiskBytes
			st.Nodes[at].DiskLimitBytes = n.DiskLimit
		}
	}
}

// reserveBuffer waits until the node has the memory for the request's body, if that may be large.
func (h *Handlers) reserveBuffer(ctx context.Context, c *api.Call) (release func()) {
	length := c.Request().ContentLength
	if length >= 0 && length < store.LargeRequest {
		return func() {}
	}
	return h.deps.Keys.ReserveBuffer(ctx)
}
