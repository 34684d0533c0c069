package node

import (
	"context"
	"path/filepath"

	"github.com/pacelinehq/paceline/internal/node/config"
	"github.com/pacelinehq/paceline/routing/proxy"
	"github.com/pacelinehq/paceline/routing/session"
)

// newProxy makes the node's data plane.
func (n *Node) newProxy() error {
	if n.env.NoAPI {
		return nil
	}
	n.sessions = session.NewManager(n.cluster, n.log)
	if n.cfg.TrafficAddr == config.Off {
		return nil
	}
	trusted, err := n.cfg.TrustedNetworks()
	if err != nil {
		return err
	}
	cfg := proxy.Config{
		Node: n.cfg.Name, Zone: n.cfg.Zone, Cluster: n.cluster, Proposer: portGuard{n.cluster, n.remote.ports}, Sessions: n.sessions, Addr: n.cfg.TrafficAddr, Trusted: trusted,
		ProxyProtocol: n.cfg.ProxyProtocol, AccessLog: n.cfg.AccessLog, Registerer: n.reg, Logger: n.log,
		Buffers: proxy.BufferConfig{Dir: filepath.Join(n.cfg.DataDir, "buffers"), FreeBytes: n.freeBytes},
	}
	if n.cfg.TrafficCert != "" {
		err = n.certs.LoadTraffic()
		if err != nil {
			return err
		}
		cfg.TLS = n.certs.TrafficTLS()
	}
	if n.proxy, err = proxy.New(cfg); err != nil {
		return err
	}
	n.cfg.TrafficAddr = n.proxy.Addr()
	n.row.Traffic = n.cfg.Reachable(n.cfg.TrafficAddr)
	return nil
}

// startTraffic begins to route.
func (n *Node) startTraffic(ctx context.Context) {
	if n.sessions != nil { // the API routes sessions without traffic, too
		n.wg.Go(func() { n.sessions.Run(ctx) })
	}
	if n.proxy == nil {
		return
	}
	n.wg.Go(func() { n.proxy.Run(ctx) })
	n.wg.Go(func() { n.sampleTraffic(ctx) })
}

// endTraffic ends the data plane and the DNS server at once.
func (n *Node) endTraffic() {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	if n.proxy != nil {
		_ = n.proxy.Shutdown(ended)
	}
	_ = n.stopDNS(ended)
}

// Traffic is the address of the shared traffic listener, or "".
func (n *Node) Traffic() string {
	if n.proxy == nil {
		return ""
	}
	return n.proxy.Addr()
}
