package node

import (
	"context"
	"net"
	"path/filepath"
	"strconv"

	"github.com/pacelinehq/paceline/routing/hostnames"
	"github.com/pacelinehq/paceline/routing/portstream"
)

// newHostNames returns the names of the containers whose driver has a directory.
func (n *Node) newHostNames(driverDir string) (*hostnames.Service, error) {
	dir, err := filepath.Abs(filepath.Join(driverDir, ".relays"))
	return hostnames.New(hostnames.Config{
		Node: n.cfg.Name, Cluster: n.cluster, Dir: dir, ProxyAddress: n.internalAddress, Stale: n.cluster.Stale, Logger: n.log,
		DialListed: n.portStreams.Dial,
		// The agent and the driver are made later.
		FailsLocally: func(id string) bool { return n.agent.FailsTrafficCheck(id) },
		RelayNetworks: func(ctx context.Context, group string) ([]string, error) {
			return n.containers.RelayNetworks(ctx, group)
		},
	}), err
}

// newPortStreams returns the node's connections to undeclared ports, and accepts those of other nodes.
func (n *Node) newPortStreams() *portstream.Streams {
	streams := portstream.New(portstream.Config{
		Node: n.cfg.Name, Cluster: n.cluster, Logger: n.log,
		DialInstance: func(ctx context.Context, id string, port int) (*net.TCPConn, error) {
			return n.containers.DialInstance(ctx, id, port) // the driver is made later
		},
	})
	streams.Register(n.reg)
	n.cluster.HandlePortStreams(streams.Serve)
	return streams
}

// internalAddress returns where the node's processes reach an internal port, or "" if that is not open.
func (n *Node) internalAddress(ctx context.Context, port int) string {
	if n.internal == nil {
		return ""
	}

	host := n.internal.loopback.String()
	if n.internal.Check(ctx, host, port) != nil {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// startHostNames serves the relays of a node that runs containers.
func (n *Node) startHostNames(ctx context.Context) {
	if n.containers == nil {
		return
	}

	n.reg.MustRegister(n.hostNames)
	n.wg.Go(func() {
		defer n.portStreams.Close()
		n.hostNames.Run(ctx, n.containers.UpdateHostNames)
	})
}
