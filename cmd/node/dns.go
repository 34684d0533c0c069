package node

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/routing/discovery"
)

// dnsStop bounds the end of the DNS server: its queries take microseconds.
const dnsStop = time.Second

// dnsServer is the node's DNS server with what it listens on. It outlasts the node's loops in an upgrade in place.
type dnsServer struct {
	*discovery.Server
	packets net.PacketConn
	conns   net.Listener
	failed  failure
	log     *slog.Logger
	serving loops
}

// newDNS makes the node's DNS server and listens on its address.
func (n *Node) newDNS() error {
	if n.env.NoAPI || n.cfg.DNSAddr == config.Off {
		return nil
	}
	s, err := discovery.New(discovery.Config{
		Node: n.cfg.Name, Domain: n.cfg.DNSDomain, TTL: n.cfg.DNSTTL, Cluster: n.cluster, Ready: n.cluster.Halted,
		Registerer: n.reg, Logger: n.log,
	})
	if err != nil {
		return err
	}
	pc, l, err := listenDNS(n.env.Sockets, n.cfg.DNSAddr)
	if err != nil {
		return config.ListenError("DNS address", "dns-addr", n.cfg.DNSAddr, err)
	}

	d := &dnsServer{Server: s, packets: pc, conns: l, failed: n.failed, log: n.log}
	n.components.add(component{name: "DNS", on: hooks{
		serve:        d.serving.start(d.serve),
		closeTraffic: d.finish,
		abortTraffic: func(ctx context.Context) { _ = d.stop(ctx) },
		// The successor has the socket, and with it the queries that wait.
		retireDNS:    func(ctx context.Context) { _ = d.stop(context.WithoutCancel(ctx)) },
		awaitTraffic: d.serving.await,
	}})
	return nil
}

// listenDNS opens the address for UDP and TCP, or takes both over.
func listenDNS(sockets *socket.Set, addr string) (net.PacketConn, net.Listener, error) {
	var opened net.PacketConn
	l, err := sockets.Listen("dns tcp", addr, func() (l net.Listener, err error) {
		opened, l, err = discovery.Listen(context.Background(), addr)
		return l, err
	})
	if err != nil {
		return nil, nil, err
	}

	pc, err := sockets.ListenPacket("dns udp", l.Addr().String(), func() (net.PacketConn, error) {
		if opened != nil {
			return opened, nil
		}
		return net.ListenPacket("udp", l.Addr().String())
	})
	if err != nil {
		_ = l.Close()
		return nil, nil, err
	}
	return pc, l, nil
}

func (d *dnsServer) serve(context.Context) {
	if err := d.Serve(d.packets, d.conns); err != nil {
		d.failed.report(fmt.Errorf("the DNS server stopped: %w", err))
	}
}

// finish ends the server gracefully, also if the proxy has used up the time of the phase.
func (d *dnsServer) finish(ctx context.Context) {
	if err := d.stop(context.WithoutCancel(ctx)); err != nil {
		d.log.Warn("the DNS server did not shut down gracefully", "err", err)
	}
}

// stop ends the server, or lets go of what it was to listen on.
func (d *dnsServer) stop(ctx context.Context) error {
	err := within(ctx, dnsStop, d.Shutdown)
	_ = d.packets.Close()
	_ = d.conns.Close()
	return err
}
