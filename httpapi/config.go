package httpapi

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/clusterapi"
	"github.com/pacelinehq/paceline/httpapi/internal/keyspaceapi"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/scaling/policy"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// Config is what a [Server] is made of. Node, Cluster and Status are required.
type Config struct {
	// Node is this node's name, told in Paceline-Served-By.
	Node string
	// Version is the product's version, shown at /.
	Version string
	// Manual serves the pages of the manual to the web UI; nil leaves them out.
	Manual http.Handler
	// Cluster is the replicated state.
	Cluster Cluster
	// Status describes the cluster as this node sees it.
	Status func() client.ClusterStatus
	// Explain says in a sentence why a group is as it is; nil for a plain
	// account of its instances.
	Explain func(group string) string
	// Evidence supplies recent traffic and other live data for the problems in a status; nil finds
	// only those that follow from the state and from Status.
	Evidence func(ctx context.Context) diagnosis.Evidence
	// Forecast tells what a predictive policy expects, and whether it has a forecast; nil for none.
	Forecast func(ctx context.Context, p *fsm.Policy, now time.Time, horizon time.Duration) (float64, bool)
	// Ready adds checks to /readyz.
	Ready func() []client.Check
	// Metrics takes pushed samples; nil refuses them as unavailable.
	Metrics MetricsSink
	// Logs reads instances' logs; nil refuses them as unavailable.
	Logs LogSource
	// Consoles reaches the commands of consoles; nil refuses them as unavailable.
	Consoles Consoles
	// Output reads the last lines of an instance, masked; nil refuses them as unavailable.
	Output func(ctx context.Context, i *fsm.Instance) (client.InstanceOutput, error)
	// Actual says what keeps a group below its desired size; nil explains only the desired size.
	Actual func(s *fsm.State, group string) (policy.Actual, error)
	// Interpreters returns [client.Interpreters.Nodes]; nil reports no node.
	Interpreters func(ctx context.Context) map[string]map[string]bool
	// NodeMetrics returns the metrics of any node, in Prometheus's text format; nil refuses them as unavailable.
	NodeMetrics func(ctx context.Context, node string) ([]byte, error)
	// Fleet previews drains and reads health checks; nil refuses them as unavailable.
	Fleet Fleet
	// InstanceUsage asks nodes what their instances use, and returns that by ID; with nil, none is measured.
	InstanceUsage func(ctx context.Context, nodes []string) map[string]client.ProcessUsage
	// Images resolves the tags of images; nil stores them as they are.
	Images Images
	// Traffic tells what the proxies have counted; nil refuses it as unavailable.
	Traffic TrafficSource
	// Heartbeats takes those of instances; nil refuses them as unavailable.
	Heartbeats Heartbeats
	// Sessions assigns sessions; nil proposes a command for each.
	Sessions Sessions
	// Keys keeps the data of keyspaces; nil refuses it as unavailable.
	Keys Keys
	// ShardLoads collects the proxies' requests for each shard; nil refuses them as unavailable.
	ShardLoads shardload.Source
	// DurableKeys reads durable keys for operators; nil refuses that as unavailable.
	DurableKeys durablekeys.Inspector
	// DurableSender sends operators' requests to durable keys; nil refuses that as unavailable.
	DurableSender durablekeys.OperatorSender
	// DurableCounter counts durable keys; nil refuses that as unavailable.
	DurableCounter durablekeys.Counter
	// DurableRanker finds the busiest durable keys; nil refuses that as unavailable.
	DurableRanker durablekeys.Ranker
	// TurnHistory has the recent turns of durable keys; nil refuses them as unavailable.
	TurnHistory durablekeys.TurnHistory
	// Repairs changes durable keys for operators; nil refuses that as unavailable.
	Repairs durablekeys.Repairer
	// Eraser removes deleted values of durable keys from the nodes' files; nil refuses that as unavailable.
	Eraser durablekeys.Eraser
	// Secrets seals and opens secrets; nil refuses them as unavailable.
	Secrets Secrets
	// Served asks the nodes which certificates they serve; nil reports none.
	Served ServedCertificates
	// Volumes asks the nodes for the directories of volumes; nil reports none, and no sizes.
	Volumes VolumeSource
	// Notifiers checks and tests notifiers; nil refuses them as unavailable.
	Notifiers Notifiers
	// Artifacts takes uploads; nil refuses them as unavailable.
	Artifacts Artifacts
	// Backups saves and restores backups; nil refuses them as unavailable.
	Backups Backups
	// Audit tells who has changed what; nil refuses it as unavailable.
	Audit AuditTrail
	// AccessLogs has the requests to services; nil refuses them as unavailable.
	AccessLogs AccessLogs
	// History tells the past load and cost of groups; nil refuses it as unavailable.
	History History
	// AskToLeave has another node leave the cluster; nil lets only this node leave.
	AskToLeave func(ctx context.Context, node string) error
	// AcknowledgeLoss has a node stop reporting the changes that it has given up, and returns how many losses that
	// ends; nil refuses it as unavailable.
	AcknowledgeLoss func(ctx context.Context, node string) (int, error)
	// AcknowledgeSecondCluster makes this node serve although another cluster expects a member at its address, and reports
	// whether that has changed anything; nil if the node never stops for that reason.
	AcknowledgeSecondCluster func() bool
	// SetAside reaches the replicas that the nodes have saved to files; nil refuses it as unavailable.
	SetAside keyspaceapi.SetAside
	// Inviter lets machines join the cluster; nil refuses it as unavailable.
	Inviter Inviter
	// Jobs computes over that data; nil refuses it as unavailable.
	Jobs Jobs
	// SessionData keeps the data of sessions; nil keeps it in the
	// replicated state.
	SessionData SessionStore
	// Registerer and Gatherer are for Prometheus; nil for a registry of the
	// server's own.
	Registerer prometheus.Registerer
	Gatherer   prometheus.Gatherer
	// TokenFile has a `role:token` line for each of its tokens, which are good beside those
	// of the state.
	TokenFile string
	// OwnToken makes a program of this machine an admin; empty for none.
	OwnToken string
	// Open reports whether requests between two addresses need no token; nil for none.
	Open func(remote, local netip.Addr) bool
	// Secure has the connections of a listener speak TLS; nil for plain text.
	Secure func(net.Listener) net.Listener
	// Authority is named in new tokens; nil in a cluster without one.
	Authority Authority
	// AllowHosts are names that requests may give as Host if they
	// need no token, beside addresses and names without a dot.
	AllowHosts []string
	// AllowEnv are variables that new template versions may set although they
	// make programs load code.
	AllowEnv []string
	// WriteTimeout bounds a write; [DefaultWriteTimeout] when 0.
	WriteTimeout time.Duration
	// Connections caps the open connections; [DefaultConnections] when 0. A quarter more are a reserve for the tokens
	// that hold few. When that is in use too, connections without a token yield.
	Connections int
	Logger      *slog.Logger
}

func (cfg *Config) setDefaults() {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.WriteTimeout <= 0 {
		cfg.WriteTimeout = DefaultWriteTimeout
	}
	if cfg.Connections <= 0 {
		cfg.Connections = DefaultConnections
	}
	if cfg.Registerer == nil || cfg.Gatherer == nil {
		own := prometheus.NewRegistry()
		cfg.Registerer, cfg.Gatherer = own, own
	}
}

// Cluster is what the API needs of the replicated state and its membership.
type Cluster interface {
	api.Cluster
	clusterapi.Membership
}

// Fleet tells what only the planners and the agents know.
type Fleet interface {
	// PreviewDrain returns what draining a node would do in a state.
	PreviewDrain(s *fsm.State, node string) ([]client.DrainMove, error)
	// Checks asks an instance's node for its last health checks, newest first.
	Checks(ctx context.Context, i *fsm.Instance) ([]client.CheckResult, error)
}
