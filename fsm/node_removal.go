package fsm

import "time"

// RemovedNode is the process of a node that was removed: it is not taken in
// again, whoever leads. A later process of the node is.
type RemovedNode struct {
	Name        string `json:"name"`
	Incarnation uint64 `json:"incarnation"`
	// DownSince is set for a node that the leader removed because it was down. It is cleared when a
	// user removes the node.
	DownSince time.Time `json:"downSince,omitzero"`
	// Peer is the last peer address of such a node.
	Peer string `json:"peer,omitempty"`
	// Drain is the drain of such a node. It resumes if the node returns.
	Drain    *NodeDrain `json:"drain,omitempty"`
	Revision uint64     `json:"revision"`
}

// Missing reports whether the node was removed because it was down, and is still expected back.
func (n *RemovedNode) Missing() bool { return !n.DownSince.IsZero() }

var removedNodeTable = tableSpec[RemovedNode]{
	Name: "removedNodes", Noun: "removed node",
	Key: func(n *RemovedNode) string { return n.Name },
}

func (n *RemovedNode) revision() *uint64 { return &n.Revision }

// maxRemovedNodes bounds the removed nodes that are remembered; the newest are.
const maxRemovedNodes = 256

// NodeRemoved reports whether a process of a node was removed from the cluster.
func (s *State) NodeRemoved(name string, incarnation uint64) bool {
	r, ok := s.RemovedNodes.Get(name)
	return ok && incarnation <= r.Incarnation
}

// bury remembers a process that was removed. When there are too many, it forgets the one that was
// removed first, and missing nodes last.
func (tx *Tx) bury(row RemovedNode) {
	old, buried := tx.RemovedNodes.Get(row.Name)
	if buried && row.Incarnation <= old.Incarnation {
		if old.Missing() == row.Missing() {
			return
		}
		row.Incarnation = old.Incarnation
	}

	tx.put(&tx.State.RemovedNodes, &row)
	if tx.RemovedNodes.Len() <= maxRemovedNodes {
		return
	}

	var first *RemovedNode
	for name, r := range tx.RemovedNodes.All() {
		if name != row.Name && (first == nil || r.forgottenBefore(first)) {
			first = r
		}
	}
	tx.del(&tx.State.RemovedNodes, first.Name)
}

func (n *RemovedNode) forgottenBefore(other *RemovedNode) bool {
	if n.Missing() != other.Missing() {
		return other.Missing()
	}
	return n.Revision < other.Revision
}

// NodeMissing reports whether a node was removed because it was down, and is still expected back.
func (s *State) NodeMissing(name string) bool {
	r, ok := s.RemovedNodes.Get(name)
	return ok && r.Missing()
}

// RemoveNode forgets a node for good: it has left, or was dead for longer than
// the grace time. Its living instances are lost.
type RemoveNode struct {
	Node string `json:"node"`
	// Incarnation, when not 0, refuses the removal of a node that came back.
	Incarnation uint64 `json:"incarnation,omitempty"`
	// Process, when not 0, is the newest process of the node that is known to
	// whoever removes it. It may not have registered yet.
	Process uint64 `json:"process,omitempty"`
	// Dead says that the leader removes the node because it is down, and not at a user's request.
	Dead bool `json:"dead,omitempty"`
	// Peer is the last peer address of a dead node.
	Peer string `json:"peer,omitempty"`
	// ByPool says that the node's pool removes it. This also ends its membership.
	ByPool bool `json:"byPool,omitempty"`
}

// tombstone returns what is remembered of the node, whose row is n, or nil if it has none.
func (c RemoveNode) tombstone(tx *Tx, n *Node) RemovedNode {
	row := RemovedNode{Name: c.Node, Incarnation: c.Process}
	if n != nil {
		row.Incarnation = max(n.Incarnation, c.Process)
	}
	if !c.Dead {
		return row
	}

	row.DownSince, row.Peer = tx.Meta.Time, c.Peer
	if n != nil && n.State == NodeStateDown {
		row.DownSince = n.Since
	}
	if n != nil {
		row.Drain = n.drain()
	}
	return row
}

// Name implements [Command].
func (RemoveNode) Name() string { return "RemoveNode" }

// Apply implements [Command]; its value is the removed [*Node], or nil for one
// that had not registered.
func (c RemoveNode) Apply(tx *Tx) (any, error) {
	if err := tx.noteMachineRemoved(c); err != nil {
		return nil, err
	}

	n, err := tx.Nodes.Lookup(c.Node)
	if err != nil && (c.Process != 0 || c.ByPool || tx.NodeMissing(c.Node)) && ValidName(c.Node) {
		tx.bury(c.tombstone(tx, nil))
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if c.Incarnation != 0 && c.Incarnation != n.Incarnation {
		return nil, Errorf(Conflict, "node", c.Node, "has come back since")
	}
	if err := tx.CheckHoldsNoVolume(c.Node); err != nil {
		return nil, err
	}
	if _, err := tx.loseInstances(c.Node, true); err != nil {
		return nil, err
	}
	if st, has := tx.StoreOn(c.Node); has {
		tx.edit(&tx.State.Stores, st, func(s *Store) { s.Node = "" })
		tx.editReplicas(func(k *Keyspace, _ int, r *Replicas) bool { return k.InMemory && tx.loseMemory(k, r, st.Number) })
		tx.dropUnusedStores()
	}
	tx.del(&tx.State.Nodes, c.Node)
	tx.del(&tx.State.Origins, c.Node)
	tx.bury(c.tombstone(tx, n))
	return n, nil
}
