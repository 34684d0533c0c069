package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"
	"unicode"
)

// ConditionType is the kind of a [NodeCondition].
type ConditionType string

// The types of node conditions.
const (
	ConditionDiskLow       ConditionType = "disk_low"
	ConditionDiskFull      ConditionType = "disk_full"
	ConditionDiskStalled   ConditionType = "disk_stalled"
	ConditionLogNotApplied ConditionType = "log_not_applied"
	ConditionStoreClosed   ConditionType = "store_closed"
	ConditionStoreDamaged  ConditionType = "store_damaged"
	ConditionMemoryLow     ConditionType = "memory_low"
	ConditionMemoryFull    ConditionType = "memory_full"
	ConditionStoreFull     ConditionType = "store_full"
	ConditionStoreSetAside ConditionType = "store_set_aside"
	ConditionDriverDown    ConditionType = "driver_down"
	ConditionPortNotOpen   ConditionType = "port_not_open"
	// ConditionResourcesExhausted is used from [LevelSafeguards] on.
	ConditionResourcesExhausted ConditionType = "resources_exhausted"
	// The conditions of replicas are used from [LevelApplications] on.
	ConditionReplicaRepaired  ConditionType = "replica_repaired"
	ConditionReplicaWaiting   ConditionType = "replica_waiting"
	ConditionReplicaUnchecked ConditionType = "replica_unchecked"
	ConditionReplicaSetAside  ConditionType = "replica_set_aside"
	ConditionReplicaDiffers   ConditionType = "replica_differs"
	// ConditionPeerPortBlocked is used from [LevelLoad] on.
	ConditionPeerPortBlocked ConditionType = "peer_port_blocked"
)

// NodeCondition is a fault of a node that is still reachable.
type NodeCondition struct {
	// Type is "disk_low", "disk_full", "disk_stalled", "log_not_applied", "store_closed", "store_damaged", "store_full",
	// "store_set_aside", "memory_low", "memory_full", "resources_exhausted", "driver_down", "port_not_open", "replica_repaired",
	// "replica_waiting", "replica_unchecked", "replica_set_aside", "replica_differs" or "peer_port_blocked".
	Type ConditionType `json:"type"`
	// Subject is the name of the driver, the number of the port, or the directory of a damaged store; empty for other types.
	Subject string `json:"subject,omitempty"`
	// Message describes the fault.
	Message string `json:"message"`
	// Since is when the condition began.
	Since time.Time `json:"since"`
}

// maxConditions bounds the conditions of one node.
const maxConditions = 32

// conditionTypes are the known types, in the order in which a node's conditions are listed: causes before their effects.
var conditionTypes = []ConditionType{
	ConditionResourcesExhausted, ConditionDiskFull, ConditionDiskStalled, ConditionStoreDamaged, ConditionStoreClosed, ConditionStoreFull,
	ConditionPeerPortBlocked, ConditionLogNotApplied, ConditionDriverDown, ConditionPortNotOpen, ConditionMemoryFull, ConditionDiskLow, ConditionMemoryLow, ConditionStoreSetAside,
	ConditionReplicaWaiting, ConditionReplicaDiffers, ConditionReplicaSetAside, ConditionReplicaUnchecked, ConditionReplicaRepaired,
}

// Same reports whether two conditions describe the same fault. Their messages and times may differ.
func (c NodeCondition) Same(other NodeCondition) bool {
	return c.Type == other.Type && c.Subject == other.Subject
}

// NormalizeConditions returns conditions as a node's row stores them: sorted, without duplicates and unknown
// types, limited in number, and with texts of one bounded line.
func NormalizeConditions(list []NodeCondition) []NodeCondition {
	var out []NodeCondition
	for _, c := range list {
		if slices.Contains(conditionTypes, c.Type) {
			c.Subject = boundedLine(c.Subject)
			c.Message = boundedLine(c.Message)
			out = append(out, c)
		}
	}

	slices.SortStableFunc(out, func(a, b NodeCondition) int {
		byType := cmp.Compare(slices.Index(conditionTypes, a.Type), slices.Index(conditionTypes, b.Type))
		return cmp.Or(byType, cmp.Compare(a.Subject, b.Subject))
	})
	out = slices.CompactFunc(out, NodeCondition.Same)
	return out[:min(len(out), maxConditions)]
}

// boundedLine replaces control characters by spaces, and cuts a text to maxReason bytes.
func boundedLine(text string) string { return boundedText(text, maxReason) }

// boundedText is [boundedLine] with another limit.
func boundedText(text string, limit int) string {
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
	return strings.ToValidUTF8(text[:min(len(text), limit)], "")
}

// Condition returns the node's first condition that has one of the given types.
func (n *Node) Condition(types ...ConditionType) (NodeCondition, bool) {
	for _, c := range n.Conditions {
		if slices.Contains(types, c.Type) {
			return c, true
		}
	}
	return NodeCondition{}, false
}

// CannotAppend reports whether a condition keeps the node from taking part in commits, or is about to.
func (n *Node) CannotAppend() bool {
	_, has := n.Condition(ConditionDiskFull, ConditionDiskStalled, ConditionLogNotApplied)
	return has
}

// LaunchObstacle returns the condition that keeps the node from launching instances with a driver.
// A machine does not need the disk of the node that supervises it.
func (n *Node) LaunchObstacle(driver string) (NodeCondition, bool) {
	for _, c := range n.Conditions {
		isDisk := c.Type == ConditionDiskFull || c.Type == ConditionDiskStalled
		isDriver := c.Type == ConditionDriverDown && c.Subject == driver
		if (isDisk && driver != DriverWebhook) || isDriver || c.Type == ConditionLogNotApplied || c.Type == ConditionResourcesExhausted {
			return c, true
		}
	}
	return NodeCondition{}, false
}

// ReplicaObstacle returns the condition because of which the node's replicas of a keyspace cannot be relied on.
// A keyspace in memory does not need the disk.
func (n *Node) ReplicaObstacle(k *Keyspace) (NodeCondition, bool) {
	if k.InMemory {
		return n.Condition(ConditionStoreDamaged, ConditionStoreClosed, ConditionLogNotApplied, ConditionPeerPortBlocked)
	}
	return n.Condition(ConditionDiskFull, ConditionDiskStalled, ConditionStoreDamaged, ConditionStoreClosed, ConditionStoreFull, ConditionLogNotApplied, ConditionPeerPortBlocked)
}

// servesShards reports whether the node can respond to requests for its shards. With a full disk it can still read.
func (n *Node) servesShards() bool {
	_, failed := n.Condition(ConditionStoreDamaged, ConditionStoreClosed, ConditionLogNotApplied)
	return n.State != NodeStateDown && !failed
}

// IsStranded reports whether an instance was told to stop, but its node cannot learn of that. It gets no
// traffic from other nodes, and stops when its node applies the log again. A rollout does not wait for it.
// Conditions exist only from [LevelOperations] on, so this changes no result of an earlier level.
func (s *State) IsStranded(i *Instance) bool {
	n, ok := s.Nodes.Get(i.Node)
	if !ok || i.State.Active() || i.State.Terminal() {
		return false
	}
	_, behind := n.Condition(ConditionLogNotApplied)
	return behind
}

// RecordConditions replaces the conditions of a node. The leader proposes it, because a node with a full or
// stalled disk cannot rely on the log.
type RecordConditions struct {
	Node string `json:"node"`
	// Incarnation is that of the node's row when the node was asked.
	Incarnation uint64          `json:"incarnation"`
	Conditions  []NodeCondition `json:"conditions,omitempty"`
	Term        uint64          `json:"term"`
}

// Name implements [Command].
func (RecordConditions) Name() string { return "RecordConditions" }

// Apply implements [Command]; its value is the [*Node]. A condition that continues keeps its start time.
func (c RecordConditions) Apply(tx *Tx) (any, error) {
	if err := tx.fence("node", c.Node, c.Term); err != nil {
		return nil, err
	}
	n, err := tx.Nodes.Lookup(c.Node)
	if err != nil {
		return nil, err
	}
	if n.Incarnation != c.Incarnation {
		return nil, Errorf(Conflict, "node", c.Node, "has restarted since this report")
	}

	list := NormalizeConditions(c.Conditions)
	for k, condition := range list {
		at := slices.IndexFunc(n.Conditions, condition.Same)
		switch {
		case at >= 0:
			list[k].Since = n.Conditions[at].Since
		case condition.Since.IsZero() || condition.Since.After(tx.Meta.Time):
			list[k].Since = tx.Meta.Time
		default:
			list[k].Since = condition.Since.UTC()
		}
	}
	return tx.edit(&tx.State.Nodes, n, func(n *Node) { n.Conditions = list }), nil
}

// conditionsOf returns the recorded conditions of one process of a node. A node cannot set them by
// registering, and a new process begins without any.
func (s *State) conditionsOf(node string, incarnation uint64) []NodeCondition {
	n, ok := s.Nodes.Get(node)
	if !ok || n.Incarnation != incarnation {
		return nil
	}
	return n.Conditions
}
