package fsm

import (
	"slices"
	"time"
)

// NodeState is whether a node takes instances.
//
//	ready ◄──► draining     by a user (paceline node drain / undrain)
//	  │            │
//	  └──► down ◄──┘        confirmed by the leader; a restart makes it ready, or draining if it is drained
type NodeState string

// The states of a node.
const (
	NodeStateReady    NodeState = "ready"
	NodeStateDraining NodeState = "draining"
	NodeStateDown     NodeState = "down"
)

// Node is a cluster member: one running `paceline agent`.
type Node struct {
	Name string `json:"name"`
	// Incarnation changes at every start of the agent, to distinguish it from earlier runs.
	Incarnation uint64            `json:"incarnation"`
	Zone        string            `json:"zone,omitempty"`
	Labels      map[string]string `json:"labels,omitempty"`
	// Drivers are the drivers that the node supports, such as "process".
	Drivers []string `json:"drivers"`
	// ArtifactPlatform is the platform that artifacts must be built for, such as "linux/amd64"; empty if the node does
	// not allow artifacts.
	ArtifactPlatform string `json:"artifactPlatform,omitempty"`
	// Allows is what the node's flags let templates run. It is omitted until the node has reported it, at feature level 12.
	Allows *NodeAllows `json:"allows,omitempty"`
	// Resources is the node's capacity for instances.
	Resources Resources `json:"resources"`
	// API is the address that clients reach, such as "10.0.0.1:7700".
	API string `json:"api"`
	// Traffic is the address of the node's shared proxy listener; empty if the node does not route traffic.
	Traffic string `json:"traffic,omitempty"`
	// HTTP is the address of the listener that redirects to HTTPS and answers ACME challenges; empty if there is none.
	HTTP string `json:"http,omitempty"`
	// HTTPS is the address of the listener for services with HTTPS; empty if there is none.
	HTTPS string `json:"https,omitempty"`
	// PrivateInstances is true if the node starts instances: they listen on a private address, or it has
	// --allow-public-instances. If false, it starts none, and those of internal or restricted services are moved off it. It is
	// omitted until the node has reported it, at feature level 11; until then the node gets no such instances, and keeps those it has.
	PrivateInstances *bool  `json:"privateInstances,omitempty"`
	Version          string `json:"version"`
	// State is "ready", "draining" (set by `paceline node drain`) or "down" (confirmed by the leader, until the node
	// restarts).
	State  NodeState `json:"state"`
	Reason string    `json:"reason,omitempty"`
	// Since is when the node entered its current state.
	Since time.Time `json:"since"`
	// JoinedAt is when it first registered.
	JoinedAt time.Time `json:"joinedAt"`
	// Drain is set from `paceline node drain` until `paceline node undrain`, also while the node is down.
	Drain *NodeDrain `json:"drain,omitempty"`
	// Stopping is set while the node's agent shuts down or restarts. Proxies then prefer instances on other nodes.
	Stopping bool `json:"stopping,omitempty"`
	// GraceUntil is set by a graceful shutdown. Until then, the node's instances are not replaced while they respond.
	GraceUntil time.Time `json:"graceUntil,omitzero"`
	// Responding lists the IDs of the instances that responded to the leader when the node was marked down, except
	// those that have failed its checks since. They keep serving until their replacements are healthy.
	Responding []string `json:"responding,omitempty"`
	// RemovalAt is when the node's removal last began. For the next 5 minutes it gets no volume.
	RemovalAt time.Time `json:"removalAt,omitzero"`
	// Conditions are the node's current faults, such as a full disk.
	Conditions []NodeCondition `json:"conditions,omitempty"`
	Revision   uint64          `json:"revision"`
}

// NodeAllows is what the owner of a node lets templates run, beside artifacts.
type NodeAllows struct {
	// Programs are the executables and directories of --allow.
	Programs []string `json:"programs,omitempty"`
	// Environment are the variables of --allow-env, which make processes load code; "*" stands for all.
	Environment []string `json:"environment,omitempty"`
	// Images are the patterns of --docker-allow-image.
	Images []string `json:"images,omitempty"`
	// Networks are those of --docker-allow-network.
	Networks []string `json:"networks,omitempty"`
	// Root is true if containers may run as root.
	Root bool `json:"root,omitempty"`
}

var nodeTable = tableSpec[Node]{
	Name: TableNodes, Noun: "node",
	Key: func(n *Node) string { return n.Name },
}

func (n *Node) revision() *uint64 { return &n.Revision }

// Validate returns every problem of the node as one error.
func (n *Node) Validate() error {
	var f fieldErrors
	f.name("name", n.Name)
	f.check(n.Incarnation > 0, "incarnation", "is required")
	if n.Zone != "" {
		f.name("zone", n.Zone)
	}
	f.labels("labels", n.Labels)
	f.resources("resources", n.Resources)
	return f.err("node", n.Name)
}

// RegisterNode is how a node says that it has started.
type RegisterNode struct {
	Node Node `json:"node"`
	// InPlace is set if the process has taken over its predecessor's open ports, in an upgrade in place.
	InPlace bool `json:"inPlace,omitempty"`
}

// Name implements [Command].
func (RegisterNode) Name() string { return "RegisterNode" }

// Apply implements [Command]; its value is the [*Node].
func (c RegisterNode) Apply(tx *Tx) (any, error) {
	n := c.Node
	if err := n.Validate(); err != nil {
		return nil, err
	}
	if tx.NodeRemoved(n.Name, n.Incarnation) {
		return nil, Errorf(Conflict, "node", n.Name, "was removed from the cluster").
			WithHint("start it with an empty --data-dir to join again")
	}
	if !tx.Nodes.Has(n.Name) {
		if err := tx.checkNotCondemned(n.Name); err != nil {
			return nil, err
		}
	}
	drain := tx.drainOf(n.Name)
	tx.del(&tx.State.RemovedNodes, n.Name)
	n.State, n.Reason, n.Since, n.JoinedAt = NodeStateReady, "", tx.Meta.Time, tx.Meta.Time
	old, exists := tx.Nodes.Get(n.Name)
	if exists {
		if n.Incarnation < old.Incarnation {
			return nil, Errorf(Conflict, "node", n.Name, "is registered by a newer process").
				WithHint("two nodes must not share a name; give one of them another --name and an empty --data-dir")
		}
		n.JoinedAt, n.RemovalAt = old.JoinedAt, old.RemovalAt
		if old.State == NodeStateDraining {
			n.State, n.Reason, n.Since = old.State, old.Reason, old.Since
		}
	}
	n.Conditions = tx.conditionsOf(n.Name, n.Incarnation)
	n.GraceUntil, n.Responding = time.Time{}, nil
	if tx.Level() >= LevelOperations {
		n.Stopping = false
		n.resumeDrain(drain)
	}
	if n.State == NodeStateDraining && tx.hasActiveMember(n.Name) { // a member catches up from the return of its node
		n.Since = tx.Meta.Time
	}
	row := tx.put(&tx.State.Nodes, &n)
	tx.noteMachineJoined(row)
	tx.handOverMachines("")
	if exists && n.Incarnation != old.Incarnation && !c.InPlace {
		tx.loseKeyOwners(n.Name)
	}
	return row, nil
}

// NodeDown records that a node is gone, as one step: its living instances are lost in the
// same index, unless they respond or nothing could replace them. It names the incarnation that was seen dead, so
// that a node which has come back meanwhile is not hurt.
type NodeDown struct {
	Node        string `json:"node"`
	Incarnation uint64 `json:"incarnation"`
	Reason      string `json:"reason,omitempty"`
	// Responding becomes [Node.Responding]. It is used from [LevelSafeguards] on, and is a pointer so that commands stay comparable.
	Responding *[]string `json:"responding,omitempty"`
	Term       uint64    `json:"term"`
}

// Name implements [Command].
func (NodeDown) Name() string { return "NodeDown" }

// Apply implements [Command]; its value is the number of instances lost.
func (c NodeDown) Apply(tx *Tx) (any, error) {
	if err := tx.fence("node", c.Node, c.Term); err != nil {
		return nil, err
	}
	n, err := tx.Nodes.Lookup(c.Node)
	if err != nil {
		return nil, err
	}
	if n.Incarnation != c.Incarnation {
		return nil, Errorf(Conflict, "node", c.Node, "has come back since")
	}
	if n.State == NodeStateDown {
		return 0, nil
	}
	tx.edit(&tx.State.Nodes, n, func(n *Node) {
		if tx.Level() >= LevelOperations {
			n.Drain, n.Stopping = n.drain(), false
		}
		n.State, n.Reason, n.Since = NodeStateDown, c.Reason, tx.Meta.Time
		n.Responding = nil
		if c.Responding != nil {
			n.Responding = slices.Sorted(slices.Values(*c.Responding))
		}
	})
	return tx.loseInstances(c.Node, false)
}

// loseInstances marks the living instances of a node as lost, with one
// activity for each group. Its machines go to other nodes; if there are none, they wait for one until the node is removed.
// Instances that outlast their node wait, too.
func (tx *Tx) loseInstances(node string, removed bool) (int, error) {
	tx.handOverMachines(node)
	tx.loseRuns(node)
	tx.releaseVolumesOf(node, removed)
	var living []*Instance
	for _, i := range tx.Instances.All() {
		if i.Node == node && !i.State.Terminal() && (removed || (!tx.IsMachine(i) && !tx.outlastsItsNode(i))) {
			living = append(living, i)
		}
	}
	lost := map[string][]string{}
	var groups []string
	for _, i := range living {
		if _, err := tx.step(i, Lost, "node "+node+" is down", nil); err != nil {
			return 0, err
		}
		if lost[i.Group] == nil {
			groups = append(groups, i.Group)
		}
		lost[i.Group] = append(lost[i.Group], i.ID)
	}
	for _, g := range groups {
		tx.record(g, Activity{Type: ActivityLost, Count: len(lost[g]), Instances: lost[g], Cause: "node " + node + " is down"})
	}
	return len(living), nil
}

// DrainNode stops placement on a node, or allows it again. The reconciler
// moves the instances of a draining node elsewhere.
type DrainNode struct {
	Node   string `json:"node"`
	Drain  bool   `json:"drain"`
	Reason string `json:"reason,omitempty"`
}

// Name implements [Command].
func (DrainNode) Name() string { return "DrainNode" }

// Apply implements [Command]; its value is the [*Node].
func (c DrainNode) Apply(tx *Tx) (any, error) {
	n, err := tx.Nodes.Lookup(c.Node)
	if err != nil {
		return nil, err
	}
	if len(c.Reason) > maxReason {
		return nil, Errorf(Invalid, "node", c.Node, "has a reason of %d bytes, at most %d are allowed", len(c.Reason), maxReason)
	}
	if !c.Drain {
		if err := tx.undrainByUser(c.Node); err != nil {
			return nil, err
		}
	}
	if tx.Level() >= LevelOperations {
		return tx.setDrain(n, c), nil
	}
	to := c.state()
	switch n.State {
	case to:
		return n, nil
	case NodeStateDown:
		return nil, Errorf(Conflict, "node", c.Node, "is down")
	}
	n = tx.edit(&tx.State.Nodes, n, func(n *Node) {
		n.State, n.Reason, n.Since = to, c.Reason, tx.Meta.Time
	})
	tx.handOverMachines("")
	return n, nil
}
