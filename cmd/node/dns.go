package node

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/routing/discovery"
)

// dnsStop bounds the end of the DNS server: its queries take microseconds.
const dnsStop = time.Second

// dnsServer is the node's DNS server with what it listens on.
type dnsServer struct {
	*discovery.Server
	packets net.PacketConn
	conns   net.Listener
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
	pc, l, err := n.listenDNS()
	if err != nil {
		return config.ListenError("DNS address", "dns-addr", n.cfg.DNSAddr, err)
	}
	n.dns = &dnsServer{s, pc, l}
	return nil
}

// listenDNS opens the address for UDP and TCP, or takes both over.
func (n *Node) listenDNS() (net.PacketConn, net.Listener, error) {
	var opened net.PacketConn
	l, err := n.env.Sockets.Listen("dns tcp", n.cfg.DNSAddr, func() (l net.Listener, err error) {
		opened, l, err = discovery.Listen(context.Background(), n.cfg.DNSAddr)
		return l, err
	})
	if err != nil {
		return nil, nil, err
	}

	pc, err := n.env.Sockets.ListenPacket("dns udp", l.Addr().String(), func() (net.PacketConn, error) {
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

// startDNS begins to answer.
func (n *Node) startDNS() {
	if n.dns == nil {
		return
	}
	n.dataPlane.Go(func() {
		if err := n.dns.Serve(n.dns.packets, n.dns.conns); err != nil {
			n.fail(fmt.Errorf("the DNS server stopped: %w", err))
		}
	})
}

// stopDNS ends the DNS server, or lets go of what it was to listen on.
func (n *Node) stopDNS(ctx context.Context) error {
	if n.dns == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, dnsStop)
	defer cancel()
	err := n.dns.Shutdown(ctx)
	_ = n.dns.packets.Close()
	_ = n.dns.conns.Close()
	return err
}
