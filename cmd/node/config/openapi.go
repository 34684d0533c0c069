package config

import (
	"net"
	"net/netip"
	"slices"

	"github.com/pacelinehq/paceline/internal/sys/secureport"
)

// The values of --open-api: who needs no token.
const (
	OpenMachine   = "on"        // the programs of this machine
	OpenContainer = "container" // and those that come by the networks of this container
)

// checkOpen reads --open-api.
func (c *Config) checkOpen(bad reportFunc) {
	switch c.OpenAPI {
	case "true":
		c.OpenAPI = OpenMachine
	case "", "false", Off:
		c.OpenAPI = ""
	case OpenMachine, OpenContainer:
	default:
		bad("open-api", "must be %s, %s or %s", OpenMachine, OpenContainer, Off)
	}
	if c.OpenAPI == OpenContainer {
		addrs, err := net.InterfaceAddrs()
		if err != nil {
			bad("open-api", "cannot list this container's networks: %v", err)
		}
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsPrivate() {
				c.openNetworks = append(c.openNetworks, p.Masked())
			}
		}
	}
}

// IsOpenTo reports whether --open-api exempts a client from authentication.
func (c *Config) IsOpenTo(remote, local netip.Addr) bool {
	return c.OpenAPI != "" && (secureport.SameMachine(remote, local) ||
		slices.ContainsFunc(c.openNetworks, func(p netip.Prefix) bool { return p.Contains(remote) }))
}
