package node

import (
	"context"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/setaside"
	"github.com/pacelinehq/paceline/scaling/drain"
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
	redis        *remote.RedisAddresses
	samples      *remote.Samples
	setAside     *setaside.Service // nil without a store
	shardLoads   *remote.ShardLoads
	suspects     *remote.Suspects
	tallies      *remote.Tallies
	metrics      *remote.Metrics
	traffic      *remote.Traffic
	turns        *remote.TurnHistories
	usage        *remote.Usage
	volumes      *remote.Volumes
	witness      *remote.Witness
}

// newRemotes makes the clients that need only the cluster. The others are made
// after the parts that they read from.
func (n *Node) newRemotes() error {
	r := &n.remote
	r.accessLogs = remote.NewAccessLogs(n.cluster)
	r.activity = remote.NewActivity(n.cluster)
	r.busyKeys = remote.NewBusyKeys(n.cluster)
	r.certificates = remote.NewCertificates(n.cluster)
	r.checks = remote.NewChecks(n.cluster)
	r.images = remote.NewImages(n.cluster)
	r.inFlight = remote.NewInFlight(n.cluster)
	r.losses = remote.NewLosses(n.cluster)
	r.metrics = remote.NewMetrics(n.cluster)
	r.turns = remote.NewTurnHistories(n.cluster)
	r.ports = remote.NewPorts(n.cluster)
	r.redis = remote.NewRedisAddresses(n.cfg.Name, n.cluster, n.ownRedisAddress)
	r.samples = remote.NewSamples(n.cluster)
	r.shardLoads = remote.NewShardLoads(n.cluster)
	r.tallies = remote.NewTallies(n.cluster)
	r.usage = remote.NewUsage(n.cluster)
	r.volumes = remote.NewVolumes(n.cluster)
	return nil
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
	if n.proxy != nil { // a nil pointer would make an interface that is not nil
		dataPlane = n.proxy
	}

	var certificates remote.CertificateSource
	if n.certstore != nil {
		certificates = n.certstore
	}

	r := &n.remote
	r.consoles = remote.NewConsoles(n.cfg.Name, n.cluster, n.agent, n.reg)
	r.heartbeats = remote.NewHeartbeats(n.cfg.Name, n.cluster, n.agent)
	r.logs = remote.NewLogs(n.cfg.Name, n.cluster, n.agent)
	r.output = remote.NewOutput(n.cluster)
	r.suspects = remote.NewSuspects(n.cfg.Name, n.cluster, n.reconciler)
	r.traffic = remote.NewTraffic(n.cfg.Name, n.cluster, dataPlane)

	r.accessLogs.Serve(n.accessLog)
	r.activity.Serve(dataPlane)
	r.certificates.Serve(certificates)
	r.checks.Serve(n.agent)
	r.consoles.Serve()
	r.heartbeats.Serve()
	r.inFlight.Serve(dataPlane)
	r.logs.Serve()
	r.losses.Serve(n.lostLogs.Acknowledge)
	r.metrics.Serve(n.reg)
	r.output.Serve(n.agent)
	r.ports.Serve(&n.cfg, n.portOpener())
	r.redis.Serve()
	r.samples.Serve(n.samplesSince)
	r.samples.ServeDemand(dataPlane)
	r.shardLoads.Serve(dataPlane)
	r.suspects.Serve()
	r.tallies.Serve(dataPlane)
	r.tallies.ServeReadings(dataPlane)
	r.traffic.Serve()
	r.usage.Serve(n.agent)
	r.witness.Serve()
	if n.store != nil {
		r.setAside = setaside.Serve(n.cluster, n.setAside, n.store)
	}
	if n.trail != nil {
		r.audit.Serve(n.cluster, n.trail.Serve)
	}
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
