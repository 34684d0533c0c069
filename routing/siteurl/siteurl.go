// Package siteurl decides at which URL visitors reach a service. `paceline deploy` prints that URL, and the status reports it to
// the web UI.
package siteurl

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/internal/routekey"
)

// Cluster is what a URL depends on, besides its service.
type Cluster struct {
	// Nodes are the candidates for a URL's address and port. The first one that is up and has the listener is used.
	Nodes []fsm.Node
	// HasCertificate reports whether the nodes have a certificate for a host.
	HasCertificate func(host string) bool
	// OuterAddress, if set, replaces a node's address at a port that is not the shared one. Behind NAT, a node does not know it.
	OuterAddress string
}

// Of returns the URL of a public HTTP service. It returns "" for other services, and while no URL can work: if all hosts are
// wildcards or lack their certificates, or if no node has the listener.
func (c Cluster) Of(s *fsm.Service) string {
	if s == nil || s.IsInternal() {
		return ""
	}

	hosts := slices.DeleteFunc(slices.Clone(s.Hosts), func(host string) bool { return strings.HasPrefix(host, "*") })
	if s.CanonicalHost != "" {
		hosts = []string{s.CanonicalHost}
	}
	if s.HasHTTPS() {
		return c.secure(s, hosts)
	}

	host, port := c.plainListener(s)
	switch {
	case len(hosts) > 0:
		host = hosts[0]
	case len(s.Hosts) > 0:
		return ""
	}
	return format("http", host, port, s)
}

// KeyLocation describes where each request to a service needs its shard key. It returns "" if the service's URL is enough.
func KeyLocation(s *fsm.Service) string {
	if s.RouteByShard == nil || s.RouteByShard.Key == "" {
		return ""
	}

	source := routekey.NewShardSource(s.RouteByShard.Key)
	if source.IsHost() {
		return ""
	}
	return source.String()
}

// HasOwnPort reports whether a service has an HTTP listener other than the shared one.
func HasOwnPort(s *fsm.Service) bool { return slices.ContainsFunc(s.Listeners, isOwnPort) }

func isOwnPort(l fsm.Listener) bool { return l.Port != 0 && l.Protocol != fsm.ProtocolTCP }

func (c Cluster) secure(s *fsm.Service, hosts []string) string {
	k := slices.IndexFunc(hosts, c.HasCertificate)
	if k < 0 {
		return ""
	}

	address, port := c.listener(func(n fsm.Node) string { return n.HTTPS })

	// A CA validates at the default ports, so a balancer or NAT maps them to the listeners.
	isMapped := port != "" && s.CertificateSecret() == "" && !net.ParseIP(address).IsLoopback()
	if isMapped {
		port = "443"
	}
	return format("https", hosts[k], port, s)
}

// plainListener returns where a node accepts the service's requests without TLS. It prefers the service's own port, because a
// firewall usually closes the shared one.
func (c Cluster) plainListener(s *fsm.Service) (host, port string) {
	if k := slices.IndexFunc(s.Listeners, isOwnPort); k >= 0 {
		host, _ = c.listener(func(n fsm.Node) string { return cmp.Or(n.HTTP, n.HTTPS, n.Traffic) })
		return cmp.Or(c.OuterAddress, host), strconv.Itoa(s.Listeners[k].Port)
	}

	isShared := func(l fsm.Listener) bool { return l.Port == 0 }
	if !slices.ContainsFunc(s.WithDefaults().Listeners, isShared) {
		return "", ""
	}
	return c.listener(func(n fsm.Node) string { return n.Traffic })
}

// listener returns a listener of the first node that is up and has it. A draining node still routes, but may be stopped next.
func (c Cluster) listener(addressOf func(fsm.Node) string) (host, port string) {
	for _, state := range []fsm.NodeState{fsm.NodeStateReady, fsm.NodeStateDraining} {
		for _, n := range c.Nodes {
			host, port, err := net.SplitHostPort(addressOf(n))
			if err == nil && n.State == state {
				return host, port
			}
		}
	}
	return "", ""
}

func format(scheme, host, port string, s *fsm.Service) string {
	if host == "" || port == "" {
		return ""
	}

	defaultPort := ":80"
	if scheme == "https" {
		defaultPort = ":443"
	}
	return scheme + "://" + strings.TrimSuffix(net.JoinHostPort(host, port), defaultPort) + cmp.Or(s.PathPrefix, "/")
}
