package cluster

import (
	"log/slog"
	"net"
	"strconv"

	"github.com/hashicorp/memberlist"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
)

// Network is how a node listens and dials. The simulation has its own
// implementation in virtual time.
type Network interface {
	peer.Network
	// Gossip opens memberlist's transport for packets and streams.
	Gossip(addr string) (memberlist.NodeAwareTransport, error)
}

// tcpNetwork is the machine's own network.
type tcpNetwork struct {
	peer.TCP
	log *slog.Logger
}

// Gossip implements [Network].
func (n tcpNetwork) Gossip(addr string) (memberlist.NodeAwareTransport, error) {
	tcp, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return nil, inUse("gossip address", addr, err)
	}
	if tcp.IP == nil {
		tcp.IP = net.IPv4zero
	}
	// A port given by the system for TCP may be taken for UDP.
	tries := 1
	if tcp.Port == 0 {
		tries = 8
	}
	var t *gossipTransport
	for range tries {
		t, err = listenGossip(tcp, n.log)
		if err == nil {
			return t, nil
		}
	}
	return nil, inUse("gossip address", addr, err)
}

// inUse returns the error for an address that cannot be listened on.
func inUse(noun, addr string, err error) error {
	return fsm.Errorf(fsm.Unavailable, noun, addr, "cannot listen: %v", err).
		WithHint("choose a free port, or stop the process that is using it")
}

// gossipPort is implemented by transports that choose a free port.
type gossipPort interface{ GetAutoBindPort() int }

var _ gossipPort = (*memberlist.NetTransport)(nil)

// boundGossip returns the address on which a gossip transport really listens.
func boundGossip(addr string, t memberlist.NodeAwareTransport) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	if p, ok := t.(gossipPort); ok && port == "0" {
		port = strconv.Itoa(p.GetAutoBindPort())
	}
	return net.JoinHostPort(host, port)
}

// stringAddr is an address in host:port form.
type stringAddr string

// Network implements [net.Addr].
func (stringAddr) Network() string { return "tcp" }

// String implements [net.Addr].
func (a stringAddr) String() string { return string(a) }
