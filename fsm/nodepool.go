package fsm

import "time"

// NodePool is a set of machines of one size that the cluster creates and deletes as its work requires.
type NodePool struct {
	Name string `json:"name"`
	// Provider creates the machines. "command" runs the executable that the leader's --pool-command names.
	Provider string `json:"provider"`
	// Params are passed to the provider as they are, such as a server type or an image. They are not secret.
	Params map[string]string `json:"params,omitempty"`
	// Min is the fewest nodes that the pool keeps.
	Min int `json:"min"`
	// Max is the most machines that the pool has, including those that are being created or deleted.
	Max int `json:"max"`
	// Resources is the capacity for instances of each node.
	Resources Resources `json:"resources"`
	// Zones are where machines may be created; empty for nodes without a zone.
	Zones []string `json:"zones,omitempty"`
	// Labels are given to each node.
	Labels map[string]string `json:"labels,omitempty"`
	// Price is what one machine costs per hour, in any currency.
	Price float64 `json:"price,omitempty"`
	// Spare is capacity to keep free, so that new instances need not wait for a machine.
	Spare Resources `json:"spare,omitzero"`
	// Rate is the most machines that are requested in a minute; 5 by default.
	Rate int `json:"rate,omitempty"`
	// RemoveAfter is how long a node's work must have fitted elsewhere before the node is removed; 10m by default.
	RemoveAfter Duration `json:"removeAfter,omitzero"`
	// JoinTimeout is how long a machine may take to join before it is deleted; 10m by default.
	JoinTimeout Duration `json:"joinTimeout,omitzero"`
	// Voters lets the pool's nodes become Raft voters.
	Voters bool `json:"voters,omitempty"`
	// Suspended stops the creation and the deletion of machines. A restore suspends the pools that it adds, and
	// `paceline recover` suspends all.
	Suspended bool `json:"suspended,omitempty"`

	// Deleting is set once the pool was deleted, until its last machine is gone.
	Deleting bool `json:"deleting,omitempty"`
	// Status is what the leader has recorded about the pool.
	Status    NodePoolStatus `json:"status,omitzero"`
	CreatedAt time.Time      `json:"createdAt,omitzero"`
	Revision  uint64         `json:"revision,omitempty"`
}

// NodePoolStatus is what the leader has recorded about a pool.
type NodePoolStatus struct {
	// Decisions are the last changes of the pool's size, the newest first.
	Decisions []NodePoolDecision `json:"decisions,omitempty"`
	// Waiting says why the pool does not grow or shrink although it should.
	Waiting []string `json:"waiting,omitempty"`
	// AtMax says what waits because the pool has its max of machines; omitted if nothing does.
	AtMax string `json:"atMax,omitempty"`
	// UnneededSince has, for each node whose work fits elsewhere, the time since which it has.
	UnneededSince map[string]time.Time `json:"unneededSince,omitempty"`
	// Backoffs has the zones in which machines have failed; the key is empty for a pool without zones.
	Backoffs map[string]NodePoolBackoff `json:"backoffs,omitempty"`
	// JoinTime is how long recent machines took from their request to joining.
	JoinTime Duration `json:"joinTime,omitzero"`
	// Mismatch says how a node differs from the pool's size, zone or labels. The pool does not grow until it is changed.
	Mismatch string `json:"mismatch,omitempty"`
	// ProviderError is why the provider cannot be used or its last list failed. Only admins see its text.
	ProviderError string `json:"providerError,omitempty"`
	// Unknown has the machines that the provider lists and the cluster does not know, with when each was first seen.
	Unknown map[string]time.Time `json:"unknown,omitempty"`
	// NodeSeconds is how long the pool's deleted machines existed, in all.
	NodeSeconds int64 `json:"nodeSeconds,omitempty"`
	// SettingsRevision is the pool's revision when anything but its status last changed. A conditional write accepts
	// that revision and every later one.
	SettingsRevision uint64 `json:"settingsRevision,omitempty"`
}

// NodePoolDecision is one change of a pool's size.
type NodePoolDecision struct {
	At time.Time `json:"at"`
	// From is the number of nodes before, including those on their way.
	From int `json:"from"`
	// To is that number afterwards.
	To int `json:"to"`
	// Reasons explain the decision.
	Reasons []string `json:"reasons,omitempty"`
}

// NodePoolBackoff delays the next machine in a zone.
type NodePoolBackoff struct {
	// Failures is how many machines have failed in a row.
	Failures int `json:"failures"`
	// Until is when the zone is tried again.
	Until time.Time `json:"until"`
	// Error is why the last one failed. Only admins see its text.
	Error string `json:"error,omitempty"`
}

// TableNodePools is the name of [State.NodePools] in a [Change].
const TableNodePools = "nodePools"

const (
	nounNodePool = "pool"

	defaultPoolRate        = 5
	defaultPoolRemoveAfter = 10 * time.Minute
	defaultPoolJoinTimeout = 10 * time.Minute
)

var nodePoolTable = tableSpec[NodePool]{
	Name: TableNodePools, Noun: nounNodePool, Key: func(p *NodePool) string { return p.Name },
}

var poolKind = declare(kindSpec[NodePool]{
	name: KindPool, path: "/v1/pools/{pool}", role: RoleAdmin, level: LevelOperations,
	status:   []string{"deleting", "status", "createdAt", "revision"},
	volatile: []string{"status"},
	table:    &nodePoolTable,
	rows:     func(s *State) *Table[NodePool] { return &s.NodePools },
	commands: []commandEntry{entry[PutNodePool](), entry[DeleteNodePool]()},
	restore:  restoreRule{order: 3, merge: (*Tx).mergeRestoredPools},

	puts: func(c *ApplyDescriptions) []applyStep {
		return putsOf(c.Pools, func(p PutNodePool) string { return p.Pool.Name })
	},
	deletion:     func(name string) Command { return DeleteNodePool{Pool: name} },
	isHidden:     func(_ *State, p *NodePool) bool { return p.Deleting },
	explainWrite: (*PlanItem).explainPoolWrite,
	explainDeletion: func(i *PlanItem, _ *State, p *NodePool) {
		i.facts = append(i.facts, p.CreatedAt)
		i.say("drains its nodes and DELETES THEIR MACHINES")
	},
})

func (p *NodePool) revision() *uint64 { return &p.Revision }

// revisionFor returns the revision to compare with that of a conditional write: the same one, if only the status has
// changed since.
func (p *NodePool) revisionFor(want *uint64) uint64 {
	since := p.Status.SettingsRevision
	if want != nil && since != 0 && since <= *want && *want <= p.Revision {
		return *want
	}
	return p.Revision
}

// RateOrDefault returns the most machines that are requested in a minute.
func (p *NodePool) RateOrDefault() int {
	if p.Rate == 0 {
		return defaultPoolRate
	}
	return p.Rate
}

// RemoveAfterOrDefault returns how long a node must be unneeded before it is removed.
func (p *NodePool) RemoveAfterOrDefault() time.Duration {
	return p.RemoveAfter.Or(defaultPoolRemoveAfter).Std()
}

// JoinTimeoutOrDefault returns how long a machine may take to join.
func (p *NodePool) JoinTimeoutOrDefault() time.Duration {
	return p.JoinTimeout.Or(defaultPoolJoinTimeout).Std()
}
