package node

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/durablekeys/silence"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/witness"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/monitoring/nodereport"
)

// diagnostics gathers the reports of this node's components and of all nodes, and diagnoses the cluster from them.
type diagnostics struct {
	node        string
	cluster     *cluster.Cluster
	components  *components
	store       *store.Store // nil for none
	view        statusView
	explainer   explainer
	instability *nodereport.Instability
	unreached   *nodereport.Unreached
	traffic     *remote.Traffic
	wallClock   func() time.Time

	reports *remote.Reports
	ports   *remote.InstancePorts
	history atomic.Pointer[diagnosis.History]
	last    atomic.Pointer[lastDiagnosis] // nil before the first
}

// lastDiagnosis is what a node's last diagnosis has found to be slow.
type lastDiagnosis struct {
	at        time.Time
	slowSince map[string]time.Time
}

func (n *Node) newDiagnostics() error {
	d := &diagnostics{
		node: n.cfg.Name, cluster: n.cluster, components: &n.components, store: n.store, view: n.statusView(), instability: &n.instability,
		explainer: explainer{cluster: n.cluster, suspects: n.remote.suspects, ports: n.remote.ports},
		unreached: &nodereport.Unreached{Node: n.cfg.Name, Cluster: n.cluster, IsGone: n.agent.IsGone, Witness: n.witness()},
		traffic:   n.remote.traffic, wallClock: n.env.wallClock,
	}
	d.history.Store(&diagnosis.History{})
	d.reports = remote.NewReports(n.cfg.Name, n.cluster, d.ownReport, d.wallClock)
	d.reports.Serve()
	d.ports = remote.NewInstancePorts(n.cfg.Name, n.cluster, peer.TCP{}.Dial)
	d.ports.Serve()
	n.diagnostics = d

	run := []func(context.Context){d.recordHistory}
	if n.proxy != nil {
		run = append(run, func(ctx context.Context) { d.ports.Run(ctx, n.proxy) })
	}
	n.components.add(component{name: "diagnostics", on: hooks{observe: n.loops.start(d.reports.Run), serve: n.loops.start(run...)}, api: d.supply})

	resources := &nodereport.Resources{Instances: n.agent.Usage()}
	n.components.add(component{
		name: "resources", on: hooks{serve: n.loops.start(resources.Run)},
		report: func(r *diagnosis.Report) { r.Resources = resources.Recent() },
	})

	if n.env.isOnMachine() {
		m := &nodereport.Machine{DataDir: n.cfg.DataDir, DockerDir: n.drivers.dockerDir, PressureAfter: n.cfg.PressureAfter, Log: n.log}
		resources.Machine = m
		n.components.add(component{
			name: "machine", on: hooks{serve: n.loops.start(m.Run)},
			report: func(r *diagnosis.Report) { r.Machine = m.Recent(n.cluster.Now) },
		})
	}
	return nil
}

func (d *diagnostics) supply(c *httpapi.Config) {
	c.Status, c.Evidence = d.view.status, d.evidence
	c.Explain, c.Actual = d.explainer.sentence, d.explainer.actual
}

// recordHistory runs on every node, so that the first request for a status already knows how long a fault has lasted.
func (d *diagnostics) recordHistory(ctx context.Context) {
	for async.Sleep(ctx, diagnosis.Step) {
		d.unreached.Check(ctx)

		in := d.input()
		in.Unreached = d.unreached.Found()
		in.Conditions = d.view.conditions()
		in.TransferredTerms = d.cluster.TransferredTerms()
		d.instability.NoteProtocols(in, d.cluster.HeardUDPWithin(diagnosis.Step))

		next := d.history.Load().Observe(in)
		d.history.Store(&next)
	}
}

func (d *diagnostics) ownReport() diagnosis.Report {
	r := diagnosis.Report{
		Conditions: d.view.conditions(), Clock: d.wallClock(), Links: d.brokenLinks(), Instability: d.instability.Counts(d.cluster.Now()),
		Clients: map[string]witness.Seen{}, Owners: map[string]silence.Seen{}, // nil would mean that the node cannot tell
		LacksJoin: d.view.cfg.FoundsClusterIfEmpty(d.cluster.Addrs()), HasUnit: config.IsStartedByUnit(),
	}
	r.Samples, r.Usual = d.traffic.Recent()
	if last := d.last.Load(); last != nil && time.Since(last.at) < diagnosis.Window {
		r.SlowSince = last.slowSince
	}
	d.components.fill(&r, func(c component) func(*diagnosis.Report) { return c.report })
	return r
}

func (d *diagnostics) brokenLinks() (list []diagnosis.BrokenLink) {
	for _, l := range d.cluster.BrokenLinks() {
		fault := diagnosis.PeerPortBlocked
		if l.OnlyLarge {
			fault = diagnosis.LargePacketsLost
		}

		since := d.cluster.Now().Add(-time.Since(l.Since))
		list = append(list, diagnosis.BrokenLink{To: l.Node, Addr: l.Addr, Fault: fault, Since: since, Via: l.Via})
	}
	return append(list, d.ports.Blocked()...)
}

func (d *diagnostics) gossipedLinks() map[string][]diagnosis.BrokenLink {
	byNode := map[string][]diagnosis.BrokenLink{}
	for from, links := range d.cluster.GossipedLinks() {
		for _, l := range links {
			byNode[from] = append(byNode[from], diagnosis.BrokenLink{To: l.Node, Addr: l.Addr, Fault: diagnosis.LargePacketsLost})
		}
	}
	return byNode
}

func (d *diagnostics) peerAddrs() map[string]string {
	byNode := map[string]string{}
	for _, m := range d.cluster.Status().Members {
		byNode[m.Name] = m.Peer
	}
	return byNode
}

// evidence gathers what the diagnosis needs besides the state. It waits briefly for the other nodes.
func (d *diagnostics) evidence(ctx context.Context) diagnosis.Evidence {
	logless, newestLog := d.cluster.LoglessVoters(ctx)
	e := diagnosis.Evidence{
		Conditions: d.view.conditions(),
		Reports:    d.reports.Recent(ctx),
		FailedAt:   d.reports.FailedAt(),
		History:    *d.history.Load(),
		Explain:    d.explainer.explain,
		Unreached:  d.unreached.Found(),

		TransferredTerms: d.cluster.TransferredTerms(),
		LoglessVoters:    logless,
		NewestLog:        newestLog,
		AwaitedVoters:    d.cluster.AwaitedVoters(ctx),
		GossipedLinks:    d.gossipedLinks(),
		Unregistered:     d.cluster.UnregisteredNodes(),

		IsSecured: d.cluster.Closed() && d.view.cfg.OpenAPI == "",
		PeerAddrs: d.peerAddrs(),
	}
	if d.store != nil {
		nodereport.Keyspaces(&e, d.store.RecentUsage())
	}
	return e
}

func (d *diagnostics) input() diagnosis.Input {
	return diagnosis.Input{Node: d.node, State: d.cluster.State(), Now: d.cluster.Now(), Age: d.cluster.Stale(), Cluster: d.view.status()}
}

// diagnose returns the cluster's problems and warnings as this node sees them.
func (d *diagnostics) diagnose(ctx context.Context) diagnosis.Result {
	evidence := d.evidence(ctx) // first, because it may wait

	in := d.input()
	in.Evidence, in.IsForAdmin = evidence, true
	result := diagnosis.Diagnose(in)
	d.last.Store(&lastDiagnosis{time.Now(), result.SlowSince})
	return result
}

// Diagnose returns what `paceline status` would report at this node; for tests and the simulation.
func (n *Node) Diagnose(ctx context.Context) diagnosis.Result { return n.diagnostics.diagnose(ctx) }
