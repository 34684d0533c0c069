package node

import (
	"context"
	"net"
	"path/filepath"
	"strconv"

	"github.com/pacelinehq/paceline/internal/node/hostnames"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// newHostNames returns the names of the containers whose driver has a directory.
func (n *Node) newHostNames(driverDir string) (*hostnames.Service, error) {
	dir, err := filepath.Abs(filepath.Join(driverDir, ".relays"))
	return hostnames.New(hostnames.Config{
		Node: n.cfg.Name, Cluster: n.cluster, Dir: dir, ProxyAddress: n.internalAddress, Stale: n.cluster.Stale, Logger: n.log,
		FailsLocally: func(id string) bool { return n.agent.FailsTrafficCheck(id) }, // the agent is made later
	}), err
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
	for _, d := range n.drivers {
		if engine, ok := d.(*docker.Driver); ok && n.hostNames != nil {
			n.reg.MustRegister(n.hostNames)
			n.wg.Go(func() { n.hostNames.Run(ctx, engine.UpdateHostNames) })
		}
	}
}
