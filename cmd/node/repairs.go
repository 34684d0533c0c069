package node

import (
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/repair"
	"github.com/pacelinehq/paceline/durablekeys/turns"
)

// Repairs changes durable keys for operators; nil for a node without a store.
func (n *Node) Repairs() durablekeys.Repairer {
	if n.store == nil {
		return nil
	}
	releaser := turns.Releaser{Cluster: n.cluster, Caller: n.store.Turns()}
	return n.keyMetrics.CountRepairs(repair.Repairer{Cluster: n.cluster, Store: n.store.Repairs(), Releaser: releaser})
}

func (n *Node) pausedKeys() map[string]int {
	if n.store == nil {
		return nil
	}
	return n.store.DurableKeys().CountPaused()
}
