package fsm

import (
	"slices"
	"time"
)

// NodeDrain records that a user has drained a node. It lasts until the node is undrained, also while the node is down.
type NodeDrain struct {
	Reason string `json:"reason,omitempty"`
	// Since is when the drain began.
	Since time.Time `json:"since"`
}

// Drained reports whether a node is draining, or will be when it is back.
func (n *Node) Drained() bool { return n.drain() != nil }

// drain returns the node's drain, or nil. A drain from before [LevelOperations] is recorded in the node's state only.
func (n *Node) drain() *NodeDrain {
	if n.Drain == nil && n.State == NodeStateDraining {
		return &NodeDrain{Reason: n.Reason, Since: n.Since}
	}
	return n.Drain
}

// drainOf returns the drain of a node, also of one that was removed because it was down, or nil.
func (s *State) drainOf(name string) *NodeDrain {
	if n, ok := s.Nodes.Get(name); ok {
		return n.drain()
	}
	if removed, ok := s.RemovedNodes.Get(name); ok {
		return removed.Drain
	}
	return nil
}

// resumeDrain puts a node that registers into the state that its drain, which may be nil, asks for.
func (n *Node) resumeDrain(drain *NodeDrain) {
	n.Drain = drain
	if drain != nil {
		n.State, n.Reason, n.Since = NodeStateDraining, drain.Reason, drain.Since
	}
}

// setDrain begins or ends a drain, from [LevelOperations] on. A node that is down stays down.
func (tx *Tx) setDrain(n *Node, c DrainNode) *Node {
	if n.Drained() == c.Drain {
		return n
	}

	n = tx.edit(&tx.State.Nodes, n, func(n *Node) {
		n.Drain = nil
		if c.Drain {
			n.Drain = &NodeDrain{Reason: c.Reason, Since: tx.Meta.Time}
		}
		if n.State != NodeStateDown {
			n.State, n.Reason, n.Since = c.state(), c.Reason, tx.Meta.Time
		}
	})
	tx.handOverMachines("")
	return n
}

// state is the state that the command gives a node that is not down.
func (c DrainNode) state() NodeState {
	if c.Drain {
		return NodeStateDraining
	}
	return NodeStateReady
}

// surgesToReplace reports whether a group may exceed its maximum size to replace instances that are unhealthy,
// misplaced, or on draining nodes.
func (s *State) surgesToReplace(g *Group) bool {
	if s.Level() < LevelOperations {
		return false
	}
	for _, i := range s.InstancesOf(g.Name) {
		n, ok := s.Nodes.Get(i.Node)
		isUnhealthy := i.Health == Unhealthy && s.Level() >= LevelSafeguards
		if ok && i.State.Active() && (isUnhealthy || n.State == NodeStateDraining || s.IsMisplaced(g, i)) {
			return true
		}
	}
	return false
}

// KeepsReplicasOnDrain reports whether a drained node keeps the replicas of a keyspace that no other node can take.
// Data in memory would not survive the maintenance, and a multi-writer replica may hold writes that no other has.
func (s *State) KeepsReplicasOnDrain(k *Keyspace) bool {
	return s.Level() >= LevelOperations && !k.InMemory && !k.Multi()
}

// IsSpareReplica reports whether a drained node has a replica of a shard only because no other node can take it.
// The shard has another leader and accepts writes without this replica, so the node may stop or leave.
func (s *State) IsSpareReplica(k *Keyspace, r Replicas, node string) bool {
	n, ok := s.Nodes.Get(node)
	if !ok || !n.Drained() || !s.KeepsReplicasOnDrain(k) {
		return false
	}
	if slices.Index(r.Target, node) < 1 || s.NodeWith(r.Leader) == node {
		return false
	}

	inSync := 0
	for name, other := range s.Nodes.All() {
		store, hasStore := s.StoreOn(name)
		_, faulty := other.ReplicaObstacle(k)
		if !hasStore || faulty || other.State != NodeStateReady {
			continue
		}
		if !slices.Contains(r.InSync, store.Number) {
			return false // this node can take the replica, or is still copying the shard
		}
		inSync++
	}
	return inSync >= k.MinInSync
}

// NodeStopping announces that a node's agent is shutting down, so that proxies prefer instances on other nodes.
// The node's next registration ends that.
type NodeStopping struct {
	Node        string `json:"node"`
	Incarnation uint64 `json:"incarnation"`
	// Grace sets [Node.GraceUntil]. It is used from [LevelSafeguards] on.
	Grace Duration `json:"grace,omitzero"`
	// Serving says that the node's proxy goes on, as in an upgrade in place, so that others need not avoid its instances.
	// It is used from [LevelSafeguards] on.
	Serving bool `json:"serving,omitempty"`
}

// Name implements [Command].
func (NodeStopping) Name() string { return "NodeStopping" }

// Apply implements [Command]; its value is the [*Node].
func (c NodeStopping) Apply(tx *Tx) (any, error) {
	n, err := tx.Nodes.Lookup(c.Node)
	if err != nil {
		return nil, err
	}
	if n.Incarnation != c.Incarnation {
		return nil, Errorf(Conflict, "node", c.Node, "has come back since")
	}
	if n.Stopping || n.State == NodeStateDown {
		return n, nil
	}
	return tx.edit(&tx.State.Nodes, n, func(n *Node) {
		n.Stopping = !c.Serving
		if c.Grace > 0 {
			n.GraceUntil = tx.Meta.Time.Add(min(c.Grace.Std(), MaxRestartGrace))
		}
	}), nil
}
