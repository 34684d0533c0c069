package config

import (
	"cmp"
	"net"
	"net/netip"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/fsm"
)

// Ports of --http-addr and --https-addr with the value "on", counted from the base.
const (
	HTTPPort  = 81
	HTTPSPort = 43
)

// httpsFlags defines the flags of the listeners for services with HTTPS.
func (c *Config) httpsFlags(f *pflag.FlagSet) {
	f.StringVar(&c.HTTPAddr, "http-addr", cmp.Or(c.HTTPAddr, Off), "listen address that redirects services with HTTPS, answers ACME challenges, and serves the HTTP services that listen on its port: host:port such as :80, \"on\" (--bind, at --port-base + 81) or \"off\"")
	f.StringVar(&c.HTTPSAddr, "https-addr", cmp.Or(c.HTTPSAddr, Off), "listen address for services with HTTPS: host:port such as :443, \"on\" (--bind, at --port-base + 43) or \"off\"")
}

// httpsListeners are the rows of --http-addr and --https-addr in [Config.listeners].
func (c *Config) httpsListeners() []listener {
	return []listener{
		{flag: "http-addr", use: "HTTP listener", addr: &c.HTTPAddr, port: HTTPPort, open: true, optional: true},
		{flag: "https-addr", use: "HTTPS listener", addr: &c.HTTPSAddr, port: HTTPSPort, open: true, optional: true},
	}
}

// ServesHTTPS reports whether the node has a listener for services with HTTPS.
func (c *Config) ServesHTTPS() bool { return c.HTTPAddr != Off || c.HTTPSAddr != Off }

// checkHTTPS refuses a port that is none, or that another listener of the node has.
func (c *Config) checkHTTPS(bad reportFunc) {
	others := append([]listener{{flag: "debug-addr", addr: &c.DebugAddr}}, c.listeners()...)
	for _, l := range c.httpsListeners() {
		_, port, err := net.SplitHostPort(*l.addr)
		if err != nil {
			continue // off, or reported by checkBinds
		}
		if _, err := strconv.ParseUint(port, 10, 16); err != nil {
			bad(l.flag, "%q must have a port number from 0 to 65535", *l.addr)
			continue
		}

		for _, other := range others {
			if other.flag == l.flag {
				break // the rest is checked against this one in its turn
			}
			if overlap(*l.addr, *other.addr) && !c.IsImplicit(other.flag) {
				bad(l.flag, "%s has the port of --%s %s; give one of them another port", *l.addr, other.flag, *other.addr)
			}
		}
	}
}

// overlap reports whether two listen addresses cannot both be bound.
func overlap(a, b string) bool {
	if portOf(a) == 0 || portOf(a) != portOf(b) {
		return false
	}

	hostA, _, _ := net.SplitHostPort(a)
	hostB, _, _ := net.SplitHostPort(b)
	return hostA == hostB || isWildcard(hostA) || isWildcard(hostB)
}

// isWildcard reports whether the host of a listen address stands for all interfaces.
func isWildcard(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || (err == nil && ip.IsUnspecified())
}

// CheckHTTPSWithoutKey refuses the listeners for HTTPS. It is for a node without a cluster key, whose cluster
// cannot store private keys.
func (c *Config) CheckHTTPSWithoutKey() error {
	for _, l := range c.httpsListeners() {
		if *l.addr != Off {
			return fsm.Errorf(fsm.Invalid, "configuration", "", "--%s requires a secured cluster: without a cluster key, private keys cannot be stored", l.flag).
				WithHint("secure the cluster as described in docs/security.md, or use --traffic-cert and --traffic-key instead")
		}
	}
	return nil
}

// httpsJoinWords returns the arguments that give a new node the same listeners for HTTPS.
func (c *Config) httpsJoinWords() (words []string) {
	for _, l := range c.httpsListeners() {
		if addr := c.joinAddress(l); addr != Off {
			words = append(words, "--"+l.flag, shellWord(addr))
		}
	}
	return words
}

// joinAddress returns the value of a listener's flag for a new node.
func (c *Config) joinAddress(l listener) string {
	addr := *l.addr
	_, port, err := net.SplitHostPort(addr)
	switch {
	case err != nil:
		return addr // on or off
	case IsLoopback(c.PeerAddr):
		return on // the new node is on this machine, where the port is taken
	case IsLoopback(addr):
		return addr
	}
	return ":" + port // this machine's IP address is of no use there
}
