package node

import (
	"context"
	"net"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// DoorsWith lists the insecure settings that a node would have with another configuration and driver.
func (n *Node) DoorsWith(c config.Config, d driver.Driver) []string {
	return statusView{cfg: &c, cluster: n.cluster, drivers: drivers{d}}.insecure()
}

// TraceHooks calls note before each hook that the node runs from now on.
func (n *Node) TraceHooks(note func(phase, component string)) {
	for _, c := range n.components.list {
		for p, hook := range c.on {
			c.on[p] = func(ctx context.Context) {
				note(string(p), c.name)
				hook(ctx)
			}
		}
	}
}

// Abandon does what New and Start do when they fail.
func (n *Node) Abandon() { n.close() }

// QuorumNeeds is quorumNeeds.
var QuorumNeeds = quorumNeeds

// RedisConnections is the limit of a Redis port for a limit of open files.
var RedisConnections = redisConnections

// Witness is the node's client for health checks by other nodes.
func (n *Node) Witness() *remote.Witness { return n.remote.witness }

// Logs is the node's client for the logs of instances.
func (n *Node) Logs() *remote.Logs { return n.remote.logs }

// Checks is the node's client for the last health checks of instances.
func (n *Node) Checks() *remote.Checks { return n.remote.checks }

// ACMETransport is the transport with which a node reaches its CA.
var ACMETransport = acmeTransport

// SeemsAlive is what node pools believe of a node.
var SeemsAlive = seemsAlive

// DataDir returns the node's data directory.
func (n *Node) DataDir() string { return n.cfg.DataDir }

// LacksInterface reports whether a node waits for its previous address on a machine with one interface.
func LacksInterface(previous, toPeers, byDefault, cidr string) bool {
	ip, subnet, _ := net.ParseCIDR(cidr)
	subnet.IP = ip
	return routes{toPeers, byDefault, []*net.IPNet{subnet}}.lackInterfaceOf(previous)
}

// ClosedPorts is closedPorts.
var ClosedPorts = closedPorts
