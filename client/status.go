package client

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Status is the answer of GET /v1/status: the cluster on one page, as the
// answering node knows it.
type Status struct {
	// Node is the node that answers.
	Node string `json:"node"`
	// At is the cluster's time of the answer, which the other times compare with.
	At time.Time `json:"at"`
	// AgeMs is how old the answering node's state is.
	AgeMs int64 `json:"ageMs"`
	// Problems are what is wrong, the worst first.
	Problems []StatusProblem `json:"problems"`
	Cluster  ClusterStatus   `json:"cluster"`
	// Nodes and Groups have those with problems first, and at most 100 each.
	Nodes  []NodeSummary  `json:"nodes"`
	Groups []GroupSummary `json:"groups"`
	// Changes are the autoscaler's last five changes of size, the newest first.
	Changes  []SizeChange   `json:"changes"`
	Sessions SessionSummary `json:"sessions"`
	Totals   StatusTotals   `json:"totals"`
	// Truncated says that there are more nodes or groups than the lists have.
	Truncated bool `json:"truncated,omitempty"`
}

// Kinds of a [StatusProblem], the worst first.
const (
	ProblemNoLeader    = "no_leader"
	ProblemQuorum      = "quorum"
	ProblemState       = "state"
	ProblemNode        = "node"
	ProblemKeyspace    = "keyspace"
	ProblemGroup       = "group"
	ProblemQuarantined = "quarantined"
	ProblemOldAnswer   = "old_answer"
)

// StatusProblem is something that is wrong now.
type StatusProblem struct {
	// Kind is "no_leader", "quorum", "state", "node", "keyspace", "group",
	// "quarantined" or "old_answer".
	Kind string `json:"kind"`
	// Name is that of the node or group.
	Name string `json:"name,omitempty"`
	// Since is when it began; absent when the state does not tell.
	Since time.Time `json:"since,omitzero"`
	// Message says what is wrong, in a sentence.
	Message string `json:"message"`
	// Hint says what to do.
	Hint string `json:"hint,omitempty"`
}

// States of a node that only [NodeSummary] has.
const (
	// NodeUnreachable does not answer, and is not known to be down yet.
	NodeUnreachable = "unreachable"
	// NodeJoining is a member that has not registered yet.
	NodeJoining = "joining"
)

// NodeSummary is one node of a [Status].
type NodeSummary struct {
	Name string `json:"name"`
	// State is "ready", "draining", "down", "unreachable" or "joining".
	State string `json:"state"`
	// Since is when it entered its state; absent when the state does not tell.
	Since time.Time `json:"since,omitzero"`
	// Role is "leader", "voter" or "nonvoter"; empty for a node that is no member.
	Role    string `json:"role,omitempty"`
	Zone    string `json:"zone,omitempty"`
	Version string `json:"version,omitempty"`
	// API is the address that clients reach.
	API string `json:"api,omitempty"`
	// Instances counts those that have not ended. Used is what their templates
	// reserve of Resources.
	Instances int           `json:"instances"`
	Used      fsm.Resources `json:"used"`
	Resources fsm.Resources `json:"resources"`
}

// GroupCounts says how many instances a group has.
type GroupCounts struct {
	// Current counts the instances that are planned, starting or running.
	Current int `json:"current"`
	// Running counts those with a live process.
	Running int `json:"running"`
	// Healthy counts the running ones that pass their checks, or have none.
	Healthy int `json:"healthy"`
}

// GroupItem is a group in a listing, with the counts of its instances.
type GroupItem struct {
	fsm.Group
	Status GroupCounts `json:"status"`
}

// GroupSummary is one group of a [Status].
type GroupSummary struct {
	Name     string `json:"name"`
	Template string `json:"template"`
	Version  int    `json:"version"`
	// Desired is the size that is held, between MinSize and MaxSize.
	Desired int `json:"desired"`
	// MinSize is the least size.
	MinSize int `json:"minSize"`
	// MaxSize is the greatest size.
	MaxSize int `json:"maxSize"`
	// Deleting is set while the instances of a deleted group are drained.
	Deleting bool `json:"deleting,omitempty"`
	GroupCounts
	// Policies are all policies of the group, with what they saw last.
	Policies []PolicySummary `json:"policies"`
	// Explanation says in a sentence how the group stands and what it waits for.
	Explanation string `json:"explanation"`
}

// PolicySummary is one policy of a group, with what it saw last.
type PolicySummary struct {
	Name string `json:"name"`
	// Rule says in a few words what it does.
	Rule string `json:"rule"`
	// Mode is "on", "off" or "shadow".
	Mode fsm.PolicyMode `json:"mode"`
	// Metric is what the policy looks at.
	Metric string `json:"metric"`
	// Operator compares the metric with Threshold.
	Operator fsm.Operator `json:"operator"`
	// Threshold is the value beyond which the policy acts.
	Threshold float64 `json:"threshold"`
	// Direction is "up" or "down".
	Direction string `json:"direction"`
	// Enabled is false for a policy that is switched off.
	Enabled bool `json:"enabled"`
	// Value is the newest value of the metric, of the time At; absent before the
	// first one.
	Value *float64  `json:"value,omitempty"`
	At    time.Time `json:"at,omitzero"`
}

// SizeChange is a change of a group's desired size.
type SizeChange struct {
	At    time.Time `json:"at"`
	Group string    `json:"group"`
	// From is the size before the change.
	From int `json:"from"`
	// To is the size after the change.
	To int `json:"to"`
	// Policy is the one that won; empty for a change by hand or by a request
	// that woke the group.
	Policy string `json:"policy,omitempty"`
	// Actor is who asked for a change by hand.
	Actor  string `json:"actor,omitempty"`
	Reason string `json:"reason"`
}

// SessionSummary counts the sessions of all groups.
type SessionSummary struct {
	// Sticky sessions belong to an instance. That of the Orphaned ones has ended.
	Sticky   int `json:"sticky"`
	Orphaned int `json:"orphaned"`
	// Shared sessions have their data in the replicated state.
	Shared int `json:"shared"`
}

// StatusTotals counts everything, also what the lists of a [Status] leave out.
type StatusTotals struct {
	// Nodes counts the nodes, those that are down included.
	Nodes int `json:"nodes"`
	// Groups counts the groups.
	Groups int `json:"groups"`
	// Instances counts those that have not ended.
	Instances int `json:"instances"`
}

// Status reads the whole cluster's status as the answering node sees it. It
// answers without a leader, too.
func (c *Client) Status(ctx context.Context, opts ...Option) (*Status, error) {
	return get[Status](ctx, c, path("status"), opts)
}
