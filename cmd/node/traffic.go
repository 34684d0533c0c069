package node

import (
	"context"
	"path/filepath"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/memlimit"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/sys/openfiles"
	"github.com/pacelinehq/paceline/routing/cert/certstore"
	"github.com/pacelinehq/paceline/routing/proxy"
	"github.com/pacelinehq/paceline/routing/session"
)

// newProxy makes the node's data plane. With --traffic-addr off it still serves HTTPS and internal services.
func (n *Node) newProxy() error {
	if n.env.NoAPI {
		return nil
	}
	proposer := dataPlaneCluster{portGuard{n.cluster, n.remote.ports}, &n.relay}
	n.sessions = session.NewManager(proposer, n.log)

	trusted, err := n.cfg.TrustedNetworks()
	if err != nil {
		return err
	}
	if err := config.CheckInternalAddr(n.cfg.InternalAddr); err != nil {
		return err
	}

	cfg := proxy.Config{
		Node: n.cfg.Name, Zone: n.cfg.Zone, Cluster: n.cluster, Proposer: proposer, Sessions: n.sessions,
		Addr: unlessOff(n.cfg.TrafficAddr), HTTPAddr: unlessOff(n.cfg.HTTPAddr), HTTPSAddr: unlessOff(n.cfg.HTTPSAddr), InternalAddr: n.cfg.InternalAddr,
		Trusted: trusted, ProxyProtocol: n.cfg.ProxyProtocol, AccessLog: n.cfg.AccessLog, Registerer: n.reg, Logger: n.log,
		Buffers: proxy.BufferConfig{Dir: filepath.Join(n.cfg.DataDir, "buffers"), FreeBytes: n.freeBytes},
		Listen:  n.env.Sockets.Listen, Predecessors: n.env.Predecessors,
	}
	if n.env.Storage == nil { // or it does not run on this machine
		cfg.MemoryBytes = memlimit.Detect().TrafficLimit(n.cfg.StoreMemoryMiB << 20)
	}
	if n.store != nil {
		n.keys = n.newKeysServer()
		cfg.Keys, cfg.KeysPort, cfg.Turns = n.keys, n.cfg.KeysPort, n.turnClient
		cfg.Listeners = n.keyListeners
	}
	cfg.Secrets = n.cluster
	n.accessLog = n.newAccessLog()
	if n.accessLog != nil {
		cfg.Recorder = n.accessLog
	}
	if n.cfg.TrafficCert != "" && cfg.Addr != "" {
		if err := n.certs.LoadTraffic(); err != nil {
			return err
		}
		cfg.TLS = n.certs.TrafficTLS()
	}
	if n.cfg.ServesHTTPS() {
		n.certstore = certstore.New(certstore.Config{Cluster: n.cluster, ChallengesOnly: cfg.HTTPSAddr == "", Logger: n.log})
		n.reg.MustRegister(n.certstore)
		cfg.Certificates = n.certstore
	}

	n.cluster.WhileLeader("certificate anchor", certstore.Anchor(n.cluster))

	n.proxy, err = proxy.New(cfg)
	if err != nil {
		return err
	}

	n.row.Traffic = n.listensAt(&n.cfg.TrafficAddr, n.proxy.Addr())
	n.row.HTTP = n.listensAt(&n.cfg.HTTPAddr, n.proxy.HTTPAddr())
	n.row.HTTPS = n.listensAt(&n.cfg.HTTPSAddr, n.proxy.HTTPSAddr())
	return nil
}

// apiConnections keeps the API within half of the descriptors that traffic leaves, or five eighths with its own reserve.
// Raft and checks have the rest.
func apiConnections() int {
	_, reserve := openfiles.Divide(openfiles.Limit())
	return int(min(reserve/2, httpapi.DefaultConnections))
}

func unlessOff(addr string) string {
	if addr == config.Off {
		return ""
	}
	return addr
}

// listensAt writes the address that a listener got into its setting, and returns it as others reach it; "" if it is off.
func (n *Node) listensAt(setting *string, bound string) string {
	if bound == "" {
		return ""
	}
	*setting = bound
	return n.cfg.Reachable(bound)
}

// startTraffic begins to route.
func (n *Node) startTraffic(ctx context.Context) {
	if n.proxy == nil {
		return
	}

	if n.certstore != nil {
		n.certstore.Load(ctx) // first, or the connections that wait already would find no certificate
		n.wg.Go(func() { n.certstore.Run(ctx) })
	}
	if n.accessLog != nil {
		n.wg.Go(func() { n.accessLog.Run(ctx) })
	}
	n.wg.Go(func() { n.certs.WatchFiles(ctx) })

	sessions, stopSessions := context.WithCancel(context.WithoutCancel(ctx))
	n.stopSessions = stopSessions
	n.dataPlane.Go(func() { n.sessions.Run(sessions) })

	n.proxy.Start() // a takeover must have claimed all its sockets when the node's Start returns
	n.wg.Go(func() { n.proxy.Run(ctx) })
	n.wg.Go(func() { n.internal.run(ctx) })
	n.wg.Go(func() { n.sampleTraffic(ctx) })
	if n.keys != nil {
		n.wg.Go(func() { n.keys.clients.Run(ctx) })
	}
}

// routesRequests reports whether requests can arrive at the proxy. If not, its zeros are no measurements.
func (n *Node) routesRequests() bool {
	if n.proxy == nil {
		return false
	}
	if n.row.Traffic != "" || n.cfg.ServesHTTPS() {
		return true
	}

	for _, g := range n.cluster.State().Groups.All() {
		if g.Service.IsInternal() || g.Service.IsDurable() { // alarms and calls between keys
			return true
		}
	}
	return false
}

// endTraffic ends the data plane and the DNS server at once.
func (n *Node) endTraffic() {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	if n.proxy != nil {
		_ = n.proxy.Shutdown(ended)
	}
	_ = n.stopDNS(ended)
	n.awaitDataPlane()
}

// stopTraffic closes the service ports and the DNS server, and waits for the last requests.
func (n *Node) stopTraffic(ctx context.Context, timeout time.Duration) {
	if n.proxy != nil && within(ctx, timeout, n.proxy.Shutdown) != nil {
		n.log.Warn("proxied requests did not finish in time; their connections were closed")
	}
	if err := n.stopDNS(context.WithoutCancel(ctx)); err != nil {
		n.log.Warn("the DNS server did not shut down gracefully", "err", err)
	}
	n.awaitDataPlane()
}

// awaitDataPlane ends the goroutines that are left once the proxy and the DNS server have shut down.
func (n *Node) awaitDataPlane() {
	if n.stopSessions != nil {
		n.stopSessions()
	}
	n.dataPlane.Wait()
}

// Traffic is the address of the shared traffic listener, or "".
func (n *Node) Traffic() string {
	if n.proxy == nil {
		return ""
	}
	return n.proxy.Addr()
}
