package node

import (
	"context"
	"log/slog"
	"net"
	"net/netip"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// DoorsWith lists the open doors that a node would have with another configuration and driver.
func (n *Node) DoorsWith(c config.Config, d driver.Driver) []string {
	return (&Node{cfg: c, cluster: n.cluster, drivers: []driver.Driver{d}}).insecure()
}

// RowAt is what the node registers in a state.
func (n *Node) RowAt(s *fsm.State) fsm.Node { return n.rowAt(s) }

// QuorumNeeds is quorumNeeds.
var QuorumNeeds = quorumNeeds

// RedisConnections is the limit of a Redis port for a limit of open files.
var RedisConnections = redisConnections

// LacksBridgeOfOwner is lacksBridgeOfOwner.
var LacksBridgeOfOwner = lacksBridgeOfOwner

// Registration is how the node registers if it has a state.
func (n *Node) Registration(ctx context.Context, s *fsm.State) (fsm.RegisterNode, error) {
	return n.registration(ctx, s)
}

// KeyOwners is keyOwners.
var KeyOwners = keyOwners

// Witness is the node's client for health checks by other nodes.
func (n *Node) Witness() *remote.Witness { return n.remote.witness }

// Logs is the node's client for the logs of instances.
func (n *Node) Logs() *remote.Logs { return n.remote.logs }

// Checks is the node's client for the last health checks of instances.
func (n *Node) Checks() *remote.Checks { return n.remote.checks }

// ACMETransport is the transport with which a node reaches its CA.
var ACMETransport = acmeTransport

// NewInternalPorts returns the internal ports of a node on the machine "here".
func NewInternalPorts(name string, c remote.Cluster, loopback netip.Addr, proxy internalProxy, engine bridgeFinder) *internalPorts {
	return &internalPorts{
		node: name, state: c.State, loopback: loopback, proxy: proxy, engine: engine, log: slog.New(slog.DiscardHandler),
		shared: remote.NewBridges(c, "here"), open: map[docker.Bridge]map[string]bool{},
	}
}

// SetKeysPort sets the node's --keys-port.
func (p *internalPorts) SetKeysPort(port int) { p.keysPort = port }

// Run keeps the bridges open until ctx ends.
func (p *internalPorts) Run(ctx context.Context) { p.run(ctx) }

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

// VersionProblems has the codes of the problems that a watch looks at.
var VersionProblems = versionProblems
