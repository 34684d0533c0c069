package config

import (
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/pacelinehq/paceline/cmd/node/privatenet"
)

// XDSPort is the usual port of the xDS server, counted from the base.
const XDSPort = 54

// FirewallPorts returns the usual ports of a node with a port base: those for anybody, and those only for other nodes.
// The port for durable keys is bound to loopback and to bridges, so closing it would only cut off a bridge with a custom name.
func FirewallPorts(base int) (public, nodes []int) {
	public, nodes = []int{80, 443, base + keysPort}, []int{base + XDSPort}
	for _, l := range new(Config).listeners() {
		if slices.Contains([]int{0, TrafficPort, HTTPPort, HTTPSPort}, l.port) {
			public = append(public, base+l.port)
		} else {
			nodes = append(nodes, base+l.port)
		}
	}

	slices.Sort(public)
	slices.Sort(nodes)
	return public, nodes
}

// useNetwork makes --advertise auto the machine's address in its private network. Call it when the listeners have their addresses.
func (c *Config) useNetwork(bad reportFunc) {
	if c.Network == nil || !c.Network.IsReady {
		return
	}

	// A provider's address may come up late, or change. Detection copes with both.
	private := c.Network.PrivateAddress()
	isPresent := c.Network.HasWireGuard() || isOwnIP(private.AsSlice())
	if c.Advertise == "auto" && isPresent && listensEverywhere(c.PeerAddr) && listensEverywhere(c.GossipAddr) {
		c.Advertise = private.String()
	}

	// Clients fail over to the addresses that nodes advertise, and are not in the tunnel.
	isInTunnel := c.Network.HasWireGuard() && c.Advertise == private.String()
	if isInTunnel && c.PublicAPI == "" && listensEverywhere(c.APIAddr) && portOf(c.APIAddr) != 0 {
		c.PublicAPI = netip.AddrPortFrom(c.Network.Address, uint16(portOf(c.APIAddr))).String()
	}

	if c.InstanceHost() == private.String() {
		c.checkFirewall(c.Network.Node, bad)
	}
}

func listensEverywhere(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && isWildcard(host)
}

// checkFirewall refuses flags with which the firewall would miss the node's ports or its instances.
func (c *Config) checkFirewall(firewall privatenet.NodeSettings, bad reportFunc) {
	const remedy = "run: sudo paceline network setup"
	if c.PortBase != firewall.PortBase {
		bad("port-base", "%d is not the firewall's %d; %s --port-base %d", c.PortBase, firewall.PortBase, remedy, c.PortBase)
	}

	first, last, err := c.PortRange()
	if err == nil && (first < firewall.FirstInstancePort || last > firewall.LastInstancePort) {
		bad("instance-ports", "%d-%d is outside the firewall's %d-%d; %s --instance-ports %d-%d",
			first, last, firewall.FirstInstancePort, firewall.LastInstancePort, remedy, first, last)
	}

	uid, _, err := c.User()
	if c.isOwnUser(uid) {
		uid = os.Geteuid()
	}
	if err == nil && uid != firewall.InstanceUID {
		bad("instance-user", "is uid %d, but the firewall protects uid %d; %s --instance-user %d", uid, firewall.InstanceUID, remedy, uid)
	}
}
