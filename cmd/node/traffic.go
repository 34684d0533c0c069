package node

import (
	"context"
	"log/slog"
	"net/netip"
	"path/filepath"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/memlimit"
	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/monitoring/nodereport"
	"github.com/pacelinehq/paceline/routing/accesslog"
	"github.com/pacelinehq/paceline/routing/cert/certstore"
	"github.com/pacelinehq/paceline/routing/internalport"
	"github.com/pacelinehq/paceline/routing/proxy"
	"github.com/pacelinehq/paceline/routing/session"
)

// newProxy makes the node's data plane. With --traffic-addr off it still serves HTTPS and internal services.
func (n *Node) newProxy() error {
	if n.env.NoAPI {
		n.remote.accessLogs.Serve(nil)
		n.remote.certificates.Serve(nil)
		return nil
	}
	proposer := dataPlaneCluster{portGuard{n.cluster, n.remote.ports}, &n.handover.relay}
	sessions := session.NewManager(proposer, n.log)

	trusted, err := n.cfg.TrustedNetworks()
	if err != nil {
		return err
	}
	if err := config.CheckInternalAddr(n.cfg.InternalAddr); err != nil {
		return err
	}

	cfg := proxy.Config{
		Node: n.cfg.Name, Zone: n.cfg.Zone, Cluster: n.cluster, Proposer: proposer, Sessions: sessions,
		Addr: unlessOff(n.cfg.TrafficAddr), HTTPAddr: unlessOff(n.cfg.HTTPAddr), HTTPSAddr: unlessOff(n.cfg.HTTPSAddr), InternalAddr: n.cfg.InternalAddr,
		Trusted: trusted, ProxyProtocol: n.cfg.ProxyProtocol, AccessLog: n.cfg.AccessLog, Registerer: n.reg, Logger: n.log,
		Buffers: proxy.BufferConfig{Dir: filepath.Join(n.cfg.DataDir, "buffers"), FreeBytes: freeBytesOf(n.cfg.DataDir)},
		Listen:  n.env.Sockets.Listen, Predecessors: n.env.Predecessors, Secrets: n.cluster, Nodes: n.remote.sessions,
	}
	cfg.MemoryBytes = trafficMemory(&n.cfg, &n.env)
	if n.keys != nil {
		cfg.Keys, cfg.KeysPort = n.openKeysPort(), n.cfg.KeysPort
		cfg.Turns, cfg.Listeners = n.keys.Turns(), n.keys.Listeners()
	}
	n.newAccessLog(&cfg)
	if n.cfg.TrafficCert != "" && cfg.Addr != "" {
		if err := n.certs.LoadTraffic(); err != nil {
			return err
		}
		cfg.TLS = n.certs.TrafficTLS()
	}
	n.newCertStore(&cfg)

	callers := newCallers(n.cluster, n.drivers, n.log)
	cfg.Callers = callers
	n.components.add(component{name: "callers", report: func(r *diagnosis.Report) { r.Unlinked = callers.Refusals() }})

	n.proxy, err = proxy.New(cfg)
	if err != nil {
		return err
	}
	n.addProxy(n.proxy, sessions)

	n.row.Traffic = listensAt(&n.cfg, &n.cfg.TrafficAddr, n.proxy.Addr())
	n.row.HTTP = listensAt(&n.cfg, &n.cfg.HTTPAddr, n.proxy.HTTPAddr())
	n.row.HTTPS = listensAt(&n.cfg, &n.cfg.HTTPSAddr, n.proxy.HTTPSAddr())
	return n.newInternalPorts()
}

// addProxy runs the proxy's updates among the node's loops. Its listeners and sessions outlast those in an upgrade in place.
func (n *Node) addProxy(p *proxy.Proxy, sessions *session.Manager) {
	var outlasting loops
	watchFiles, update := n.loops.start(n.certs.WatchFiles), n.loops.start(p.Run)
	log, now := n.log, n.cluster.Now

	n.components.add(component{
		name: "proxy",
		on: hooks{
			serve: func(ctx context.Context) {
				watchFiles(ctx)
				outlasting.start(sessions.Run)(outlasting.begin(ctx))
				p.Start() // a takeover must have claimed all its sockets when the node's Start returns
				update(ctx)
			},
			failReadiness: func(context.Context) { p.NotReady() },
			finishProxied: withTimeout(requestsTimeout, p.Finish),
			closeTraffic: func(ctx context.Context) {
				if p.Shutdown(ctx) != nil {
					log.Warn("proxied requests did not finish in time; their connections were closed")
				}
			},
			abortTraffic: func(ctx context.Context) { _ = p.Shutdown(ctx) },
			retireProxy:  p.Retire,
			awaitTraffic: func(ctx context.Context) {
				outlasting.end(ctx)
				outlasting.await(ctx)
			},
		},
		report: func(r *diagnosis.Report) { nodereport.Proxy(r, p, now()) },
		api:    func(c *httpapi.Config) { c.Sessions, c.DurableSender = sessions, p },
	})
}

// newAccessLog gives the proxy the store of the services' access logs, if the node has a data directory.
func (n *Node) newAccessLog(cfg *proxy.Config) {
	if !n.env.isOnMachine() {
		n.remote.accessLogs.Serve(nil)
		return
	}

	isDeleted := func(key accesslog.Key) bool {
		isConfirmed := n.cluster.Confirmed() // before the state is taken, which may get newer in between
		g, exists := n.cluster.State().Groups.Get(key.Group)
		return isConfirmed && (!exists || accesslog.KeyOf(g.Name, g.CreatedAt) != key)
	}
	logs := accesslog.New(accesslog.Config{
		Dir: filepath.Join(n.cfg.DataDir, "access"), Node: n.cfg.Name, Now: n.cluster.Now, FreeBytes: freeBytesOf(n.cfg.DataDir), IsDeleted: isDeleted, Log: n.log,
	})
	cfg.Recorder = logs
	n.remote.accessLogs.Serve(logs)
	n.components.add(component{name: "access log", on: hooks{serve: n.loops.start(logs.Run)}})
}

// newCertStore gives the proxy the cluster's certificates and challenges, if it has a listener for them.
func (n *Node) newCertStore(cfg *proxy.Config) {
	n.cluster.WhileLeader("certificate anchor", certstore.Anchor(n.cluster))
	if !n.cfg.ServesHTTPS() {
		n.remote.certificates.Serve(nil)
		return
	}

	certs := certstore.New(certstore.Config{Cluster: n.cluster, ChallengesOnly: cfg.HTTPSAddr == "", Logger: n.log})
	cfg.Certificates = certs
	n.remote.certificates.Serve(certs)

	start := func(ctx context.Context) {
		certs.Load(ctx) // before the proxy starts, or the connections that wait already would find no certificate
		n.loops.start(certs.Run)(ctx)
	}
	n.components.add(component{name: "certificates", on: hooks{serve: start}, metrics: []prometheus.Collector{certs}})
}

// newCallers returns the check of who connects to internal services, and offers it to the machine's other nodes.
func newCallers(c *cluster.Cluster, all drivers, log *slog.Logger) *internalport.Callers {
	neighbors := remote.NewCallers(c, remote.NetworkStackID(), c.Status)
	callers := internalport.NewCallers(internalport.CallersConfig{State: c.State, Drivers: all, AskNeighbors: neighbors.Find, Log: log})
	neighbors.Serve(callers.Find)
	return callers
}

// newInternalPorts makes what opens the proxy's internal services to this node's instances.
func (n *Node) newInternalPorts() error {
	loopback, err := netip.ParseAddr(n.cfg.InternalAddr)
	if err != nil {
		return err
	}

	neighbors := remote.NewBridges(n.cluster, remote.NetworkStackID())
	neighbors.Serve(n.proxy)
	cfg := internalport.Config{
		Node: n.cfg.Name, State: n.cluster.State, Loopback: loopback.Unmap(), KeysPort: n.cfg.KeysPort, Proxy: n.proxy, Neighbors: neighbors, Log: n.log,
	}
	for _, d := range n.drivers {
		if engine, ok := d.(internalport.Engine); ok {
			cfg.Engine = engine
		}
	}
	n.internal = internalport.New(cfg)

	unopened := func(ctx context.Context) map[int]string { return n.remote.ports.Unopened(ctx, n.cfg.Name, n.internal) }
	checks := []conditions.Check{conditions.Ports(unopened), firewallCheck(&n.cfg, n.cluster.State)}
	n.components.add(component{name: "internal ports", on: hooks{serve: n.loops.start(n.internal.Run)}, checks: checks})
	return nil
}

func unlessOff(addr string) string {
	if addr == config.Off {
		return ""
	}
	return addr
}

// listensAt writes the address that a listener got into its setting, and returns it as others reach it; "" if it is off.
func listensAt(cfg *config.Config, setting *string, bound string) string {
	if bound == "" {
		return ""
	}
	*setting = bound
	return cfg.Reachable(bound)
}

// Traffic is the address of the shared traffic listener, or "".
func (n *Node) Traffic() string {
	if n.proxy == nil {
		return ""
	}
	return n.proxy.Addr()
}

// trafficMemory returns the memory for the requests in the proxy, which also bounds those that wait for a durable key; 0 if unknown.
func trafficMemory(cfg *config.Config, env *Environment) int64 {
	if !env.isOnMachine() {
		return 0
	}
	return memlimit.Detect().TrafficLimit(cfg.StoreMemoryMiB << 20)
}
