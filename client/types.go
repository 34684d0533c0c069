package client

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Headers of the API.
const (
	// HeaderIndex is the Raft index that an answer reflects.
	HeaderIndex = "Paceline-Index"
	// HeaderServedBy is the node that answered.
	HeaderServedBy = "Paceline-Served-By"
	// HeaderStale is the age in milliseconds of the state that answered.
	HeaderStale = "Paceline-Stale-Ms"
	// HeaderRequestID names one request in the answer, the log and a problem.
	HeaderRequestID = "X-Request-Id"
	// HeaderIdempotencyKey makes a retried write apply once.
	HeaderIdempotencyKey = "Idempotency-Key"
	// HeaderFeatureLevel is the newest feature level that a client knows.
	HeaderFeatureLevel = "Paceline-Feature-Level"
	// HeaderSuperseded is "true" in the answer to a write that was applied before,
	// when what it wrote was changed or removed since. The answer's ETag and
	// revision are still those that the write made.
	HeaderSuperseded = "Paceline-Superseded"
	// HeaderWarning is a warning about a request that has succeeded. A response can have several.
	HeaderWarning = "Paceline-Warning"
	// HeaderServiceIndex is the index at which the service of an answer last
	// changed; a reader blocks for a later one.
	HeaderServiceIndex = "Paceline-Service-Index"
	// HeaderLogOffset is where to go on reading a log; of one that is followed, the
	// place of its first byte.
	HeaderLogOffset = "Paceline-Log-Offset"
	// HeaderUnmasked, if "true", asks for the exact output of a run that the caller has started. It is
	// not a query parameter, because nodes that do not mask refuse unknown ones.
	HeaderUnmasked = "Paceline-Unmasked"
	// HeaderRecoveryKey opens the secrets of a snapshot that is restored.
	HeaderRecoveryKey = "Paceline-Recovery-Key"
	// HeaderExpiresAt is when the data of a session ends, as RFC 3339.
	HeaderExpiresAt = "Paceline-Expires-At"
)

// MaxIdempotencyKey is the longest Idempotency-Key in bytes.
const MaxIdempotencyKey = 120

// List is one page of a listing.
type List[T any] struct {
	// Items are the resources of this page, in the order of their keys.
	Items []T `json:"items"`
	// Next is the cursor of the next page; empty on the last one.
	Next string `json:"next,omitempty"`
}

// ServiceSummary is one service in a listing.
type ServiceSummary struct {
	Group string `json:"group"`
	// Index is the Raft index at which the service last changed.
	Index uint64 `json:"index"`
	// Endpoints is the number of instances that can receive requests.
	Endpoints int `json:"endpoints"`
	// Passing is the number of endpoints that clients should use.
	Passing int `json:"passing"`
	// Draining is the number of endpoints that are shutting down.
	Draining int `json:"draining"`
	// Routed is true if the nodes' proxies route traffic to the service, according to Hosts, PathPrefix and Listeners.
	Routed     bool           `json:"routed"`
	Hosts      []string       `json:"hosts,omitempty"`
	PathPrefix string         `json:"pathPrefix,omitempty"`
	Listeners  []fsm.Listener `json:"listeners,omitempty"`
	// HTTPS is true if the nodes' HTTPS listeners serve the hosts too.
	HTTPS bool `json:"https,omitempty"`
	// Internal is the listener of a private service. No public listener routes to it, so Routed is false.
	Internal *fsm.InternalListener `json:"internal,omitempty"`
}

// ServiceView lists a group's endpoints at one index.
type ServiceView struct {
	Group string `json:"group"`
	// Index is the Raft index at which the service last changed. It is the same on every node, so a client can resume
	// on any of them.
	Index uint64 `json:"index"`
	// Endpoints are the instances that can receive requests.
	Endpoints []ServiceEndpoint `json:"endpoints"`
}

// ServiceEndpoint is an instance that can receive requests.
type ServiceEndpoint struct {
	Instance    string `json:"instance"`
	Incarnation int    `json:"incarnation"`
	Node        string `json:"node"`
	Zone        string `json:"zone"`
	// Address is host:port. It is empty for an instance with turns, which only a proxy reaches.
	Address string `json:"address"`
	// Health is the result of its health check.
	Health fsm.Health `json:"health"`
	// Draining is true if the instance should receive only requests of its existing sessions: it is shutting down, or
	// fails its traffic check.
	Draining bool `json:"draining"`
	// Traffic is the result of its traffic check: passing or failing. It is omitted without such a check.
	Traffic fsm.CheckResult `json:"traffic,omitempty"`
	// Weight is the endpoint's share of the requests, 1 to 256.
	Weight int `json:"weight"`
}

// Events of a service's stream.
const (
	// EventService has a [ServiceView]: all of its endpoints.
	EventService = "service"
	// EventServiceRemoved says that the group is gone; the stream ends.
	EventServiceRemoved = "service.removed"
)

// Member is one node as the cluster sees it.
type Member struct {
	Name string `json:"name"`
	// Role is "voter" or "nonvoter"; ClusterStatus.Leader says who leads.
	Role string `json:"role"`
	// Status is "alive", "suspect", "dead" or "left".
	Status string `json:"status"`
	Zone   string `json:"zone,omitempty"`
	// API is the address that clients reach.
	API string `json:"api,omitempty"`
	// LastContactMs is the time since the responding node last heard from this member.
	LastContactMs int64 `json:"lastContactMs"`
	// HeldFeatureLevel is the member's --hold-feature-level; absent unless its version supports a higher level.
	HeldFeatureLevel int `json:"heldFeatureLevel,omitempty"`
	// Problem is why a voter is not healthy, such as "has a full disk"; absent for healthy voters and for non-voters.
	Problem string `json:"problem,omitempty"`
}

// Heartbeat is the health report of an instance with a ttl check.
type Heartbeat struct {
	// Status is "pass" or "fail".
	Status string `json:"status"`
	// Output is a human-readable explanation. Long output is truncated.
	Output string `json:"output,omitempty"`
}

// The statuses of a [Heartbeat].
const (
	HeartbeatPass = "pass"
	HeartbeatFail = "fail"
)

// HeartbeatTaken is the response to a Heartbeat.
type HeartbeatTaken struct {
	// TTL is how long the heartbeat stays valid. The next one must arrive within this time.
	TTL fsm.Duration `json:"ttl"`
}

// Quorum describes the cluster's failure tolerance.
type Quorum struct {
	// Voters is the number of voting nodes, and Healthy the number of them that respond, have a working disk, and lack no
	// entry that the leader stored seconds ago.
	Voters  int `json:"voters"`
	Healthy int `json:"healthy"`
	// CanLose is how many more voters may fail.
	CanLose int `json:"canLose"`
}

// ClusterStatus is the response of GET /v1/cluster.
type ClusterStatus struct {
	// ID is the random identifier assigned when the cluster was bootstrapped.
	ID string `json:"id,omitempty"`
	// Name is what people call the cluster, if it has been named.
	Name string `json:"name,omitempty"`
	// Leader is the leader's name; empty while there is none.
	Leader string `json:"leader"`
	// Term is the current Raft term.
	Term    uint64   `json:"term"`
	Index   uint64   `json:"index"`
	Members []Member `json:"members"`
	Quorum  Quorum   `json:"quorum"`
	// FeatureLevel is the version of the replicated state. Only releases that support it can run in the cluster.
	FeatureLevel int `json:"featureLevel,omitempty"`
	// AcceptsSecretValues is true if a plan or an apply can have secretValues, which needs a secured cluster.
	AcceptsSecretValues bool `json:"acceptsSecretValues,omitempty"`
	// Problem is a human-readable description of a problem with the responding node.
	Problem string `json:"problem,omitempty"`
	// Away lists machines that belong to the cluster but are not currently nodes. They rejoin automatically unless
	// they are removed.
	Away []string `json:"away,omitempty"`
	// Insecure describes what unauthenticated clients can do on the responding node, one sentence per unauthenticated
	// port.
	Insecure []string `json:"insecure,omitempty"`
	// Foreign lists the nodes of other clusters that the responding node is in contact with.
	Foreign []ForeignPeer `json:"foreign,omitempty"`
}

// ClusterName is the body and the response of PUT /v1/cluster/name.
type ClusterName struct {
	// Name has lower-case letters, digits and dashes. It chooses the file paceline.NAME.yaml in the deploy of a folder.
	Name string `json:"name"`
	// Replace allows the request to change the name of a cluster that has one.
	Replace bool `json:"replace,omitempty"`
}

// ForeignPeer is a node of another cluster, or one with another cluster key. It is not authenticated.
type ForeignPeer struct {
	// Node is the member at whose address it responds; empty for one that keeps connecting to the responding node.
	Node string `json:"node,omitempty"`
	// Address is that member's peer address, or the IP address that the connections come from.
	Address string `json:"address"`
	// Since is when it was first seen.
	Since time.Time `json:"since"`
}

// GroupStatus is the response of GET /v1/groups/{group}/status.
type GroupStatus struct {
	Group    string `json:"group"`
	Template string `json:"template"`
	Version  int    `json:"version"`
	// Desired is the number of instances that the group should have.
	Desired int `json:"desired"`
	// Current counts the instances that are planned, starting or running.
	Current int `json:"current"`
	// Running is the number of running instances.
	Running int `json:"running"`
	// Healthy is the number of running instances that pass their health check.
	Healthy int `json:"healthy"`
	// Completed is the number of instances that have exited with status 0 and are not replaced; 1 for a job that has completed.
	Completed int `json:"completed,omitempty"`
	// OnDownNodes is the number of instances that wait for a node that is down. They may still run, but never count as healthy.
	OnDownNodes int `json:"onDownNodes,omitempty"`
	// MinSize and MaxSize limit the desired size.
	MinSize int `json:"minSize"`
	MaxSize int `json:"maxSize"`
	// EveryNode is true if the group runs one instance on each eligible node, which determines its size.
	EveryNode bool `json:"everyNode,omitempty"`
	// Priority decides which group gets scarce capacity: the higher one first.
	Priority int `json:"priority,omitempty"`
	// Versions counts the current instances by template version, starting with the group's version.
	Versions []VersionCount `json:"versions"`
	// Rollout is the group's most recent rollout, which may have finished.
	Rollout *fsm.Rollout `json:"rollout,omitempty"`
	// Update says how rollouts replace the instances.
	Update fsm.Update `json:"update,omitzero"`
	// Converged is true if exactly Desired instances are running and healthy or have completed, all at the group's
	// version, and none is starting or stopping.
	Converged bool `json:"converged"`
	// UnprovenMs is how much longer the instances of a converged group must run to rule out a crash on startup. It is
	// 0 if there is a health check.
	UnprovenMs int64 `json:"unprovenMs,omitempty"`
	// Deleting is true while the instances of a deleted group are draining.
	Deleting bool `json:"deleting,omitempty"`
	// MaintenanceSince is when the group's maintenance began; omitted if it is not in maintenance.
	MaintenanceSince time.Time `json:"maintenanceSince,omitzero"`
	// Volumes are the group's volumes, without their sizes.
	Volumes []Volume `json:"volumes,omitempty"`
	// States counts the instances by state, including terminated ones that are still retained.
	States map[fsm.InstanceState]int `json:"states"`
	// Instances are the most recent instances, including terminated ones that are still retained.
	Instances []fsm.Instance `json:"instances"`
	// Truncated is true if Instances is incomplete.
	Truncated bool `json:"truncated,omitempty"`
	// Explanation is a human-readable description of the group's state and of what it is waiting for.
	Explanation string `json:"explanation"`
	// LastChange is the last change of Desired, which may be long ago.
	LastChange *SizeChange `json:"lastChange,omitempty"`
}

// VersionCount says how many of a group's instances are of a template version.
type VersionCount struct {
	Template string `json:"template"`
	Version  int    `json:"version"`
	// Current is the number of planned, starting or running instances.
	Current int `json:"current"`
	// Healthy is the number of running, healthy instances.
	Healthy int `json:"healthy"`
}

// ScaleRequest sets a group's desired size.
type ScaleRequest struct {
	// Desired is the new size.
	Desired int `json:"desired"`
	// From is a precondition: if set, the request is rejected when the current desired size differs.
	From   *int   `json:"from,omitempty"`
	Reason string `json:"reason,omitempty"`
}

// ProtectRequest protects an instance from scale-in and rollouts.
type ProtectRequest struct {
	// For is how long the protection lasts. If omitted, it lasts until it is removed.
	For fsm.Duration `json:"for,omitzero"`
}

// ProtectedInstance is an instance whose protection has just begun or been renewed.
type ProtectedInstance struct {
	fsm.Instance
	// AwaitedBy is "rollout" or "scale_in" while the group waits to stop this instance; otherwise it is omitted. The
	// worker should then finish its task, take no further one, and remove its protection.
	AwaitedBy string `json:"awaitedBy,omitempty"`
}

// The values of [ProtectedInstance].AwaitedBy.
const (
	AwaitedByRollout = "rollout"
	AwaitedByScaleIn = "scale_in"
)

// MetricSample is one pushed value.
type MetricSample struct {
	// Metric is the name that policies use.
	Metric string `json:"metric"`
	// Value is the measured value.
	Value float64 `json:"value"`
	// Instance is the instance that the value belongs to; empty for a group-level value.
	Instance string `json:"instance,omitempty"`
	// At is when it was measured; the time of arrival when absent.
	At time.Time `json:"at,omitzero"`
}

// MetricsRequest pushes samples to a group.
type MetricsRequest struct {
	// Samples are the values to record. Either all are accepted or none.
	Samples []MetricSample `json:"samples"`
}

// Accepted reports how many samples were accepted.
type Accepted struct {
	// Accepted is the number of samples accepted.
	Accepted int `json:"accepted"`
}

// DrainRequest gives the reason for draining a node.
type DrainRequest struct {
	Reason string `json:"reason,omitempty"`
}

// TransferRequest names the next leader; empty lets the leader choose.
type TransferRequest struct {
	// To is the node that should lead; empty lets the leader choose.
	To string `json:"to,omitempty"`
}

// Done is the response of an action that returns no resource.
type Done struct {
	// Message is a human-readable description of the result.
	Message string `json:"message"`
}

// Check is one readiness check of a node.
type Check struct {
	Name string `json:"name"`
	// OK is true if the check passed.
	OK     bool   `json:"ok"`
	Reason string `json:"reason"`
}

// Readiness is the response of GET /readyz?verbose.
type Readiness struct {
	// Ready is true if all checks pass.
	Ready bool `json:"ready"`
	// Checks are the individual readiness checks.
	Checks []Check `json:"checks"`
}

// Event describes a change to the cluster state. Its ID is the same on every node.
type Event struct {
	// ID is "<index>.<number>"; a stream resumes after it.
	ID    string    `json:"id"`
	Index uint64    `json:"index"`
	At    time.Time `json:"at"`
	// Type is the kind of resource and the action, such as "group.scaled".
	Type     string `json:"type"`
	Group    string `json:"group,omitempty"`
	Instance string `json:"instance,omitempty"`
	Node     string `json:"node,omitempty"`
	Template string `json:"template,omitempty"`
	Policy   string `json:"policy,omitempty"`
	Actor    string `json:"actor,omitempty"`
	// Cron is the cron that the event, or its run, belongs to.
	Cron string `json:"cron,omitempty"`
	// Volume is the name of a volume of the group.
	Volume string `json:"volume,omitempty"`
	// Pool is the node pool that the event, or its machine, belongs to.
	Pool string `json:"pool,omitempty"`
	// Name is the name of the notifier or backup schedule that the event is about.
	Name string `json:"name,omitempty"`
	// Message is a human-readable description.
	Message string `json:"message"`
}

// EventReset is the type of the event which says that events are missing: the
// reader must look at the state again. It is never remembered.
const EventReset = "stream.reset"

// EventStale is the type of the last event of a stream whose node has lost contact with the cluster. No event is
// missing: the stream can resume on another node.
const EventStale = "stream.stale"

// Index is the response of GET /. It lists the API's entry points.
type Index struct {
	// Product is "paceline".
	Product string `json:"product"`
	Version string `json:"version"`
	Node    string `json:"node"`
	// Resources are the paths of the resource collections.
	Resources []string `json:"resources"`
	// OpenAPI is the path of the OpenAPI document.
	OpenAPI string `json:"openapi"`
}
