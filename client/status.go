package client

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Status is the response of GET /v1/status: an overview of the cluster from the responding node's state.
type Status struct {
	// Node is the responding node.
	Node string `json:"node"`
	// At is the cluster time of the response, and the reference for its other times.
	At time.Time `json:"at"`
	// AgeMs is the age of the responding node's state.
	AgeMs int64 `json:"ageMs"`
	// Problems are the current problems, most severe first.
	Problems []StatusProblem `json:"problems"`
	// Warnings need attention but do not harm clients yet. They do not fail `paceline status --check`.
	Warnings []StatusProblem `json:"warnings,omitempty"`
	// Gaps list what the cluster lacks for production. Only admins get them. They are neither problems nor warnings.
	Gaps []StatusGap `json:"gaps,omitempty"`
	// Unreported lists the nodes that did not report their recent traffic, so errors there may be missing from Problems.
	Unreported []string      `json:"unreported,omitempty"`
	Cluster    ClusterStatus `json:"cluster"`
	// Nodes and Groups list up to 100 entries each, those with problems first.
	Nodes  []NodeSummary  `json:"nodes"`
	Groups []GroupSummary `json:"groups"`
	// Keyspaces lists up to 100 keyspaces, those with problems first.
	Keyspaces []KeyspaceSummary `json:"keyspaces,omitempty"`
	// ShardsByNode counts the shards that each node serves, for each of Keyspaces: those that it leads or that its
	// instances own, or with multi replication those of which it has a replica.
	ShardsByNode map[string]map[string]int `json:"shardsByNode,omitempty"`
	// StickyGroups lists up to 100 groups with sticky sessions, those with problems first.
	StickyGroups []StickyGroupSummary `json:"stickyGroups,omitempty"`
	// Pools lists the node pools, those with problems first.
	Pools []PoolSummary `json:"pools,omitempty"`
	// Volumes lists up to 100 mounted volumes that have data, those with warnings first.
	Volumes []VolumeSummary `json:"volumes,omitempty"`
	// Changes are the autoscaler's last five changes of size, the newest first.
	Changes  []SizeChange   `json:"changes"`
	Sessions SessionSummary `json:"sessions"`
	Totals   StatusTotals   `json:"totals"`
	// Truncated is true if one of the lists is incomplete.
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
	ProblemPool        = "pool"
	ProblemCron        = "cron"
	ProblemVolume      = "volume"
	ProblemBackup      = "backup"
	ProblemCertificate = "certificate"
	ProblemQuarantined = "quarantined"
	ProblemOldAnswer   = "old_answer"
	ProblemNotifier    = "notifier"
	ProblemToken       = "token"
)

// Severities of a [StatusProblem].
const (
	SeverityProblem = "problem"
	SeverityWarning = "warning"
)

// StatusProblem is a current problem in the cluster.
type StatusProblem struct {
	// Code identifies the rule that found the problem, such as "disk_full". Codes are stable across releases.
	Code string `json:"code,omitempty"`
	// Severity is "problem" or "warning".
	Severity string `json:"severity,omitempty"`
	// Kind is "no_leader", "quorum", "state", "node", "keyspace", "group", "pool", "volume",
	// "cron", "certificate", "quarantined", "old_answer", "notifier" or "token".
	Kind string `json:"kind"`
	// Name is the name of the affected node, group, keyspace, pool, host or notifier. With Code, it identifies the problem.
	Name string `json:"name,omitempty"`
	// Since is when the problem began; omitted if unknown.
	Since time.Time `json:"since,omitzero"`
	// Message says what is wrong, in a sentence.
	Message string `json:"message"`
	// Hint says what to do.
	Hint string `json:"hint,omitempty"`
	// Summary is the beginning of Message, short enough for a heading. Notifiers omit it, like Detail and Cause.
	Summary string `json:"summary,omitempty"`
	// Detail is the rest of Message, such as the reason for a failure.
	Detail string `json:"detail,omitempty"`
	// Cause is the problem or warning from which this one follows; omitted if none is known. It has no cause itself.
	Cause ProblemRef `json:"cause,omitzero"`
}

// ProblemRef identifies a [StatusProblem].
type ProblemRef struct {
	// Code is the problem's code.
	Code string `json:"code"`
	// Name is the problem's name; omitted if it has none.
	Name string `json:"name,omitempty"`
}

// Codes of a [StatusGap].
const (
	GapNoBackup      = "no_backup"
	GapNoNotifier    = "no_notifier"
	GapNoJoinAddress = "no_join_address"
)

// StatusGap is something that a cluster should have before it serves production.
type StatusGap struct {
	// Code is "no_backup", "no_notifier" or "no_join_address". A status has each code at most once.
	Code string `json:"code"`
	// Message says what is missing, in a sentence.
	Message string `json:"message"`
	// Command has the shell commands that close the gap, one on each line. Words in capitals stand for the user's own values.
	Command string `json:"command"`
}

// States of a node that only [NodeSummary] has.
const (
	// NodeUnreachable does not answer, and is not known to be down yet.
	NodeUnreachable = "unreachable"
	// NodeJoining is a member that has not registered yet, or a machine that a pool has requested.
	NodeJoining = "joining"
	// NodeLeaving is a machine that its pool is deleting.
	NodeLeaving = "leaving"
)

// NodeSummary is one node of a [Status].
type NodeSummary struct {
	Name string `json:"name"`
	// State is "ready", "draining", "down", "unreachable", "joining" or "leaving".
	State string `json:"state"`
	// Drained is set from `paceline node drain` until `paceline node undrain`, also while the node is down.
	Drained bool `json:"drained,omitempty"`
	// Since is when the node entered its current state; omitted if unknown.
	Since time.Time `json:"since,omitzero"`
	// Role is "leader", "voter" or "nonvoter"; empty if the node is not a member.
	Role    string `json:"role,omitempty"`
	Zone    string `json:"zone,omitempty"`
	Version string `json:"version,omitempty"`
	// Pool is the node pool that created the node; omitted for a node that a person added.
	Pool string `json:"pool,omitempty"`
	// API is the address that clients reach.
	API string `json:"api,omitempty"`
	// Instances is the number of instances that have not terminated.
	Instances int `json:"instances"`
	// Used is the part of Resources that the instances' templates reserve.
	Used fsm.Resources `json:"used"`
	// Resources is the node's capacity for instances.
	Resources fsm.Resources `json:"resources"`
}

// GroupCounts holds a group's instance counts.
type GroupCounts struct {
	// Current counts the instances that are planned, starting or running.
	Current int `json:"current"`
	// Running is the number of instances with a running process.
	Running int `json:"running"`
	// Healthy is the number of running instances that pass their health check or have none.
	Healthy int `json:"healthy"`
	// Passing is the number of healthy instances that pass their traffic check. It is omitted if none has such a check.
	Passing *int `json:"passing,omitempty"`
	// Completed is the number of instances that have exited with status 0 and are not replaced; 1 for a job that has completed.
	Completed int `json:"completed,omitempty"`
	// OnDownNodes is the number of instances that wait for a node that is down. They may still run, but never count as healthy.
	OnDownNodes int `json:"onDownNodes,omitempty"`
}

// HealthNodeDown is the health reason that the API gives an instance whose node is down. Its health is then unknown.
const HealthNodeDown = "node down"

// GroupItem is a group in a listing, with the counts of its instances.
type GroupItem struct {
	fsm.Group
	Status GroupCounts `json:"status"`
	// MaintenanceSince is when the group's maintenance began; omitted if it is not in maintenance.
	MaintenanceSince time.Time `json:"maintenanceSince,omitzero"`
}

// GroupSummary is one group of a [Status].
type GroupSummary struct {
	Name     string `json:"name"`
	Template string `json:"template"`
	Version  int    `json:"version"`
	// Desired is the desired number of instances, between MinSize and MaxSize.
	Desired int `json:"desired"`
	// MinSize is the minimum desired size.
	MinSize int `json:"minSize"`
	// MaxSize is the maximum desired size.
	MaxSize int `json:"maxSize"`
	// EveryNode is true if the group runs one instance on each eligible node, which determines its size.
	EveryNode bool `json:"everyNode,omitempty"`
	// Deleting is set while the instances of a deleted group are drained.
	Deleting bool `json:"deleting,omitempty"`
	// Set is the name of the set of which the group is a member.
	Set string `json:"set,omitempty"`
	// ServesSet is true if the set's name leads to this member.
	ServesSet bool `json:"servesSet,omitempty"`
	// URL is where visitors reach the group's public HTTP service; omitted while HTTPS has no certificate, or if all hosts are
	// wildcards. Without a host it has the address that a node knows for itself, which may be private.
	URL string `json:"url,omitempty"`
	GroupCounts
	// Policies are the group's policies, with their latest metric values.
	Policies []PolicySummary `json:"policies"`
	// Explanation is a human-readable description of the group's state and of what it is waiting for.
	Explanation string `json:"explanation"`
}

// KeyspaceSummary is one keyspace of a [Status]. Each shard is settled, moving, short or unavailable.
type KeyspaceSummary struct {
	Name string `json:"name"`
	// Owners is the group whose instances own the shards; omitted if the nodes store the data.
	Owners string `json:"owners,omitempty"`
	// Shards is the number of shards.
	Shards int `json:"shards"`
	// Replicas is the desired number of replicas per shard, if the nodes store the data.
	Replicas int `json:"replicas,omitempty"`
	// Settled is the number of shards that are where they should be.
	Settled int `json:"settled"`
	// Moving is the number of shards that are moving to other nodes or owners.
	Moving int `json:"moving"`
	// Short is the number of under-replicated shards. Replicas on nodes with a faulty disk or store do not count.
	Short int `json:"short"`
	// Unavailable is the number of shards that are not being served.
	Unavailable int `json:"unavailable"`
	// Reshard is the change of the layout that is under way, if any.
	Reshard *ReshardStatus `json:"reshard,omitempty"`
}

// PolicySummary is one policy of a group, with its latest metric value.
type PolicySummary struct {
	Name string `json:"name"`
	// Rule is a short description of the policy.
	Rule string `json:"rule"`
	// Mode is "on", "off" or "shadow".
	Mode fsm.PolicyMode `json:"mode"`
	// Metric is the metric that the policy evaluates.
	Metric string `json:"metric"`
	// Operator compares the metric with Threshold.
	Operator fsm.Operator `json:"operator"`
	// Threshold is the value beyond which the policy acts.
	Threshold float64 `json:"threshold"`
	// Direction is "up" or "down".
	Direction string `json:"direction"`
	// Enabled is false for a policy that is switched off.
	Enabled bool `json:"enabled"`
	// Value is the latest value of the metric, and At its time; omitted before the first sample.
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
	// Policy is the policy that made the change; empty for a manual change or a request that scaled the group up from
	// zero.
	Policy string `json:"policy,omitempty"`
	// Actor identifies who requested a manual change.
	Actor  string `json:"actor,omitempty"`
	Reason string `json:"reason"`
}

// StickyGroupSummary counts the sticky sessions of one group of a [Status].
type StickyGroupSummary struct {
	Name string `json:"name"`
	// Sessions is the number of stored sessions, including Orphaned.
	Sessions int `json:"sessions"`
	// Orphaned is the number of sessions whose instance has terminated.
	Orphaned int `json:"orphaned"`
	// ByNode counts the other sessions by the node of their instance.
	ByNode map[string]int `json:"byNode"`
	// Moved is the number of sessions that have moved to another instance since the group was created.
	Moved uint64 `json:"moved,omitempty"`
}

// SessionSummary counts the sessions of all groups.
type SessionSummary struct {
	// Sticky is the number of sessions assigned to an instance.
	Sticky int `json:"sticky"`
	// Orphaned is the number of sticky sessions whose instance has terminated.
	Orphaned int `json:"orphaned"`
	// Shared is the number of sessions whose data is stored in the replicated state.
	Shared int `json:"shared"`
}

// StatusTotals holds cluster-wide counts, including entries omitted from the lists of a Status.
type StatusTotals struct {
	// Nodes counts the nodes, those that are down included.
	Nodes int `json:"nodes"`
	// Groups counts the groups.
	Groups int `json:"groups"`
	// Keyspaces counts the keyspaces.
	Keyspaces int `json:"keyspaces,omitempty"`
	// Instances is the number of instances that have not terminated.
	Instances int `json:"instances"`
}

// Status reads the whole cluster's status as the answering node sees it. It
// answers without a leader, too.
func (c *Client) Status(ctx context.Context, opts ...Option) (*Status, error) {
	return c.get[Status](ctx, path("status"), opts)
}
