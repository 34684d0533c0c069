package node

import (
	"context"
	"log/slog"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/routing/portstream"
	"github.com/pacelinehq/paceline/scaling/drain"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// remotes are the questions that this node asks other nodes, and responds to.
type remotes struct {
	accessLogs   *remote.AccessLogs
	activity     *remote.Activity
	audit        remote.Audit
	certificates *remote.Certificates
	busyKeys     *remote.BusyKeys
	checks       *remote.Checks
	consoles     *remote.Consoles
	heartbeats   *remote.Heartbeats
	images       *remote.Images
	inFlight     *remote.InFlight
	logs         *remote.Logs
	losses       *remote.Losses
	output       *remote.Output
	ports        *remote.Ports
	samples      *remote.Samples
	shardLoads   *remote.ShardLoads
	suspects     *remote.Suspects
	tallies      *remote.Tallies
	metrics      *remote.Metrics
	traffic      *remote.Traffic
	turns        *remote.TurnHistories
	usage        *remote.Usage
	volumes      *remote.Volumes
	witness      *remote.Witness

	// sessions are the connections to and from other nodes for instances with turns. They end with the cluster.
	sessions *portstream.Sessions
}

// connect makes the clients that need only the cluster. The others are made
// after the parts that they read from.
func (r *remotes) connect(node string, c *cluster.Cluster, log *slog.Logger) {
	r.accessLogs = remote.NewAccessLogs(c)
	r.activity = remote.NewActivity(c)
	r.busyKeys = remote.NewBusyKeys(c)
	r.certificates = remote.NewCertificates(c)
	r.checks = remote.NewChecks(c)
	r.images = remote.NewImages(c)
	r.inFlight = remote.NewInFlight(c)
	r.losses = remote.NewLosses(c)
	r.metrics = remote.NewMetrics(c)
	r.turns = remote.NewTurnHistories(c)
	r.ports = remote.NewPorts(c)
	r.samples = remote.NewSamples(c)
	r.shardLoads = remote.NewShardLoads(c)
	r.tallies = remote.NewTallies(c)
	r.usage = remote.NewUsage(c)
	r.volumes = remote.NewVolumes(c)

	r.sessions = portstream.NewSessions(node, c, log)
	c.HandleSessions(r.sessions.Serve)
}

// supply gives the API the clients, through which it reaches the data of all nodes.
func (r *remotes) supply(c *httpapi.Config, members *cluster.Cluster) {
	c.AccessLogs = r.accessLogs
	c.AcknowledgeLoss = r.losses.Acknowledge
	c.AcknowledgeSecondCluster = members.AcknowledgeSecondCluster
	c.Consoles = r.consoles
	c.DurableRanker = r.busyKeys
	c.Fleet = fleet{members, r.checks}
	c.Heartbeats = r.heartbeats
	c.Images = r.images
	c.InstanceUsage = r.usage.Of
	c.Interpreters = func(ctx context.Context) map[string]map[string]bool { return remote.Interpreters(ctx, members) }
	c.Logs = r.logs
	c.NodeMetrics = r.metrics.Of
	c.Output = r.output.Of
	c.Served = r.certificates
	c.ShardLoads = r.shardLoads
	c.Traffic = r.traffic
	c.TurnHistory = r.turns
	c.Volumes = r.volumes
}

// serveRemotes registers the handlers that every node has.
func (n *Node) serveRemotes() error {
	var dataPlane interface {
		remote.ActivitySource
		remote.DemandSource
		remote.ReadingSource
		remote.RequestCounter
		remote.ShardCounter
		remote.TallySource
		remote.TrafficCounter
	}
	var ports remote.PortOpener
	if n.proxy != nil { // a nil pointer would make an interface that is not nil
		dataPlane, ports = n.proxy, n.internal
	}

	var turns remote.TurnCounter
	if n.keys != nil {
		turns = n.keys.Phases()
	}

	remote.ServeInterpreters(n.cluster, process.Interpreters)

	r := &n.remote
	r.consoles = remote.NewConsoles(n.cfg.Name, n.cluster, n.agent, n.reg)
	r.heartbeats = remote.NewHeartbeats(n.cfg.Name, n.cluster, n.agent)
	r.logs = remote.NewLogs(n.cfg.Name, n.cluster, n.agent)
	r.output = remote.NewOutput(n.cluster)
	r.traffic = remote.NewTraffic(n.cfg.Name, n.cluster, dataPlane, turns)

	r.activity.Serve(dataPlane)
	r.checks.Serve(n.agent)
	r.consoles.Serve()
	r.heartbeats.Serve()
	r.inFlight.Serve(dataPlane)
	r.logs.Serve()
	r.losses.Serve(n.lostLogs.Acknowledge)
	r.metrics.Serve(n.reg)
	r.output.Serve(n.agent)
	r.ports.Serve(&n.cfg, ports)
	r.samples.ServeDemand(dataPlane)
	r.shardLoads.Serve(dataPlane)
	r.suspects.Serve()
	r.tallies.Serve(dataPlane)
	r.tallies.ServeReadings(dataPlane)
	r.traffic.Serve()
	r.usage.Serve(n.agent)
	r.witness.Serve()
	if n.trail != nil {
		r.audit.Serve(n.cluster, n.trail.Serve)
	}

	n.components.add(component{name: "consoles", on: hooks{closeConsoles: func(context.Context) { r.consoles.Close() }}})
	return nil
}

// portGuard is the cluster for the API and the proxy, whose commands about ports
// are checked with the other nodes first.
type portGuard struct {
	*cluster.Cluster
	ports *remote.Ports
}

// Propose implements [httpapi.Cluster] and [proxy.Proposer].
func (p portGuard) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	propose, err := p.ports.Admit(ctx, c)
	if !propose {
		return fsm.Result{}, err
	}
	return p.Cluster.Propose(ctx, c)
}

// fleet implements [httpapi.Fleet].
type fleet struct {
	cluster *cluster.Cluster
	checks  *remote.Checks
}

func (f fleet) PreviewDrain(s *fsm.State, node string) ([]client.DrainMove, error) {
	return drain.Preview(s, node, f.cluster.Now(), f.cluster.Alive)
}

func (f fleet) Checks(ctx context.Context, i *fsm.Instance) ([]client.CheckResult, error) {
	return f.checks.Of(ctx, i)
}
