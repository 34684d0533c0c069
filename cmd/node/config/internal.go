package config

import (
	"cmp"
	"net"
	"net/netip"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/nodeaddr"
)

// DefaultInternalAddr is where a node opens the ports of internal services, unless --internal-addr names another address.
const DefaultInternalAddr = "127.0.0.1"

// internalFlags defines the flags for internal services.
func (c *Config) internalFlags(f *pflag.FlagSet) {
	f.StringVar(&c.InternalAddr, "internal-addr", cmp.Or(c.InternalAddr, DefaultInternalAddr), "loopback IP address on which to open the ports of internal services; nodes on one machine should have distinct ones, such as 127.0.0.2")
	f.IntVar(&c.KeysPort, "keys-port", c.KeysPort, "port at which instances reach their durable keys, on --internal-addr and Docker's bridges; change it with a restart (default: --port-base + 7)")
	f.BoolVar(&c.AllowPublicInstances, "allow-public-instances", c.AllowPublicInstances, "start instances even if they listen on a public address; a firewall must then protect their ports")
}

// checkInternal refuses an address at which other machines would reach internal services.
func (c *Config) checkInternal(bad reportFunc) {
	if isOffset := c.KeysPort == c.PortBase+keysPort; !isOffset && (c.KeysPort < 0 || c.KeysPort > 65535) { // else the base is reported
		bad("keys-port", "must be between 1 and 65535")
	}

	ip, err := netip.ParseAddr(c.InternalAddr)
	switch {
	case err != nil || ip.Zone() != "":
		bad("internal-addr", "%q must be a loopback IP address such as 127.0.0.1, without a port; each internal service has its own port", c.InternalAddr)
	case !ip.IsLoopback():
		bad("internal-addr", "%s must be a loopback address such as 127.0.0.1, because internal services have no authentication; other nodes open the same ports themselves", c.InternalAddr)
	default:
		c.InternalAddr = ip.Unmap().String()
	}
}

// CheckInternalAddr returns an error if this machine cannot listen on a loopback address. Only Linux has all of them.
func CheckInternalAddr(ip string) error {
	if ip == DefaultInternalAddr {
		return nil
	}

	l, err := net.Listen("tcp", net.JoinHostPort(ip, "0"))
	if err != nil {
		return fsm.Errorf(fsm.Unavailable, "internal address", ip, "cannot listen: %v", err).
			WithHint("add the address to the loopback interface, or omit --internal-addr")
	}
	return l.Close()
}

// PortHost identifies where the node opens the ports of services, internal or public ones. Of nodes with the same
// result only one can open a port. It reports false if the node opens no such ports.
func (c *Config) PortHost(internal bool) (host string, opens bool) {
	if internal {
		return c.InstanceHost() + " " + c.InternalAddr, true
	}
	return c.InstanceHost(), c.TrafficAddr != Off
}

// PrivateInstances reports whether the node may start instances: they listen on an address that the internet does
// not route, or it has --allow-public-instances.
func (c *Config) PrivateInstances() bool {
	if c.AllowPublicInstances {
		return true
	}

	host := c.InstanceHost()
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return host == "localhost"
	}
	return nodeaddr.IsPrivate(ip)
}
