package config

import (
	"cmp"
	"errors"
	"io/fs"
	"net"
	"slices"
	"strconv"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/nodeaddr"
)

// DefaultPortBase is the port of the API, unless --port-base names another.
const DefaultPortBase = 7700

// PortSpan is how many ports from its base on a node may use, and `paceline
// dev` with all its nodes.
const PortSpan = 100

// Ports counted from the base. All are in the table of [Config.listeners]; these
// are used elsewhere, too.
const (
	PeerPort    = 1
	GossipPort  = 2
	RedisPort   = 5
	TrafficPort = 80
)

// keysPort is the default of --keys-port, counted from the base.
const keysPort = 7

// Values of --traffic-addr, --dns-addr and the like: no listener, or one at its default port.
const (
	Off = "off"
	on  = "on"
)

// ListenError names the address that could not be listened on, and the flags
// that choose another. Both `agent` and `dev` have --port-base.
func ListenError(what, flag, addr string, err error) error {
	failure := fsm.Errorf(fsm.Unavailable, what, addr, "cannot listen: %v", err)
	if errors.Is(err, fs.ErrPermission) {
		return failure.WithHint("ports below 1024 need CAP_NET_BIND_SERVICE, which the systemd unit grants; or choose another --%s", flag)
	}

	return failure.WithHint("another node may be running on this machine; change --port-base, or choose another --%s", flag)
}

// listener is one address that a node listens on.
type listener struct {
	flag string
	use  string // as in "the port of …"
	addr *string
	port int // counted from the port base
	// open listeners accept unauthenticated clients.
	open bool
	// tls ones are for clients with a token.
	tls bool
	// forNodes ones are secured by the cluster key.
	forNodes bool
	// optional ones can be off.
	optional bool
	// withAPI ones are usually at the address of the API, and off if that port is taken.
	withAPI bool
}

// listeners is the table of a node's listeners, and of their ports.
func (c *Config) listeners() []listener {
	list := []listener{
		{flag: "api-addr", use: "API", addr: &c.APIAddr, port: 0, tls: true},
		{flag: "peer-addr", use: "Raft listener", addr: &c.PeerAddr, port: PeerPort, forNodes: true},
		{flag: "gossip-addr", use: "gossip listener", addr: &c.GossipAddr, port: GossipPort, forNodes: true},
		{flag: "redis-addr", use: "Redis listener", addr: &c.RedisAddr, port: RedisPort, tls: true, optional: true, withAPI: true},
		{flag: "redis-cluster-addr", use: "Redis Cluster listener", addr: &c.RedisClusterAddr, port: 6, tls: true, optional: true, withAPI: true},
		{flag: "dns-addr", use: "DNS server", addr: &c.DNSAddr, port: 53, open: true, optional: true},
		{flag: "traffic-addr", use: "shared traffic listener", addr: &c.TrafficAddr, port: TrafficPort, open: true, optional: true},
	}
	for _, a := range c.Added {
		if a.Addr != Off {
			list = append(list, listener{flag: a.Flag, use: a.Use, addr: &a.Addr, port: a.Port})
		}
	}
	return append(list, c.httpsListeners()...)
}

// fillAddresses gives each listener without an address its usual port at the
// address of --bind.
func (c *Config) fillAddresses(bad reportFunc) {
	if net.ParseIP(c.Bind) == nil {
		bad("bind", "%q must be an IP address such as 10.0.0.1 or 0.0.0.0, without a port; use --port-base to set the ports", c.Bind)
	}
	if c.PortBase < 1 || c.PortBase > 1<<16-PortSpan {
		bad("port-base", "must be between 1 and %d", 1<<16-PortSpan)
	}
	c.KeysPort = cmp.Or(c.KeysPort, c.PortBase+keysPort)
	for _, l := range c.listeners() {
		if *l.addr != "" && *l.addr != on {
			continue
		}
		host := c.Bind
		mayBeExposed := l.forNodes || l.open || (l.tls && !c.Insecure)
		advertisesRemote := c.Advertise != "" && !IsLoopback(net.JoinHostPort(c.Advertise, "0"))
		if mayBeExposed && advertisesRemote && IsLoopback(net.JoinHostPort(host, "0")) {
			host = "0.0.0.0" // others are told to come from outside
		}
		if l.withAPI {
			if at, _, err := net.SplitHostPort(c.APIAddr); err == nil {
				host = at
			}
			c.implicit = append(c.implicit, l.flag)
		}
		*l.addr = net.JoinHostPort(host, strconv.Itoa(c.PortBase+l.port))
	}
}

// checkBinds refuses to tell other nodes an address that does not lead here.
func (c *Config) checkBinds(bad reportFunc) {
	for _, l := range c.listeners() {
		if *l.addr == Off && l.optional {
			continue
		}
		if _, _, err := net.SplitHostPort(*l.addr); err != nil {
			bad(l.flag, "%q is not host:port%s", *l.addr, suggestAddress(*l.addr))
		} else if !l.open && !l.forNodes && !l.tls && !IsLoopback(*l.addr) && !c.Insecure {
			bad("insecure", "is required for --%s %s: the address is reachable from other machines and has no TLS; bind it to loopback, or pass --insecure on a trusted network", l.flag, *l.addr)
		}
	}
	c.checkAdvertised(bad)
}

// suggestAddress returns the remedy for a port without its colon, or "".
func suggestAddress(text string) string {
	if _, err := strconv.ParseUint(text, 10, 16); err != nil {
		return ""
	}
	return " (for that port on all interfaces, write :" + text + ")"
}

// checkAdvertised sees to it that the address which other nodes are told leads
// to this one.
func (c *Config) checkAdvertised(bad reportFunc) {
	host, _, _ := net.SplitHostPort(c.PeerAddr)
	bound, told := net.ParseIP(host), net.ParseIP(c.Advertise)
	switch {
	case told != nil && !told.IsLoopback() && IsLoopback(c.PeerAddr):
		bad("advertise", "%s is unreachable, because this node listens for peers on %s; add --bind %s", c.Advertise, c.PeerAddr, c.Advertise)
	case c.Advertise != "" || bound == nil || !bound.IsUnspecified():
	case len(c.Join) > 0:
		c.Advertise = "auto"
	default:
		bad("advertise", "is required with %s, which other nodes cannot dial; set it to this machine's IP address", c.PeerAddr)
	}
}

// CheckExposed refuses to serve other machines in plain text by accident. It is for a node
// without a cluster key, which has no certificates.
func (c *Config) CheckExposed() error {
	for _, l := range c.listeners() {
		if l.tls && *l.addr != Off && !IsLoopback(*l.addr) && !c.Insecure {
			return fsm.Errorf(fsm.Invalid, "configuration", "", "--insecure is required for --%s %s: the address is reachable from other machines, and a cluster without a key has no TLS", l.flag, *l.addr).
				WithHint("secure the cluster as described in docs/security.md, or pass --insecure on a trusted network")
		}
	}
	return nil
}

// PortUse says what the node has a port for, or "".
func (c *Config) PortUse(port int) string {
	for _, l := range c.listeners() {
		if portOf(*l.addr) == port {
			return "its " + l.use
		}
	}
	if c.IsKeysPort(port) {
		return nodeaddr.KeysPortUse
	}
	return "" // also within --instance-ports: an instance gets one that is free
}

// IsKeysPort reports whether a port is that of --keys-port.
func (c *Config) IsKeysPort(port int) bool { return port == c.KeysPort }

// portOf is the port of an address, or 0.
func portOf(addr string) int {
	_, port, _ := net.SplitHostPort(addr)
	n, _ := strconv.Atoi(port)
	return n
}

// IsImplicit reports whether the listener of a flag is on only by default. Such a listener is
// turned off, instead of failing the start, if its port is in use.
func (c *Config) IsImplicit(flag string) bool { return slices.Contains(c.implicit, flag) }
