package fsm

// RemovedNode is the process of a node that was removed: it is not taken in
// again, whoever leads. A later process of the node is.
type RemovedNode struct {
	Name        string `json:"name"`
	Incarnation uint64 `json:"incarnation"`
	Revision    uint64 `json:"revision"`
}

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

// bury remembers a process that was removed, and forgets the one that was
// removed first when there are too many.
func (tx *Tx) bury(name string, incarnation uint64) {
	if tx.NodeRemoved(name, incarnation) {
		return
	}
	put(tx, &tx.State.RemovedNodes, &RemovedNode{Name: name, Incarnation: incarnation})
	if tx.RemovedNodes.Len() <= maxRemovedNodes {
		return
	}
	var first *RemovedNode
	for _, r := range tx.RemovedNodes.All() {
		if first == nil || r.Revision < first.Revision {
			first = r
		}
	}
	del(tx, &tx.State.RemovedNodes, first.Name)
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
}

// Name implements [Command].
func (RemoveNode) Name() string { return "RemoveNode" }

// Apply implements [Command]; its value is the removed [*Node], or nil for one
// that had not registered.
func (c RemoveNode) Apply(tx *Tx) (any, error) {
	n, err := tx.Nodes.Lookup(c.Node)
	if err != nil && c.Process != 0 && ValidName(c.Node) {
		tx.bury(c.Node, c.Process)
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if c.Incarnation != 0 && c.Incarnation != n.Incarnation {
		return nil, Errorf(Conflict, "node", c.Node, "has come back since")
	}
	if _, err := tx.loseInstances(c.Node, true); err != nil {
		return nil, err
	}
	if st, has := tx.StoreOn(c.Node); has {
		edit(tx, &tx.State.Stores, st, func(s *Store) { s.Node = "" })
		tx.editReplicas(func(k *Keyspace, _ int, r *Replicas) bool { return k.InMemory && tx.loseMemory(k, r, st.Number) })
		tx.dropUnusedStores()
	}
	del(tx, &tx.State.Nodes, c.Node)
	del(tx, &tx.State.Origins, c.Node)
	tx.bury(c.Node, max(n.Incarnation, c.Process))
	return n, nil
}
