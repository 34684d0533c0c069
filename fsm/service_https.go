package fsm

import (
	"maps"
	"slices"
)

// HTTPS serves a service's hosts on the nodes' HTTPS listeners, and redirects plain HTTP on every other listener
// there. It requires a secured cluster.
type HTTPS struct {
	// Secret is the name of a secret with a PEM certificate chain and its private key. If omitted, the cluster gets a
	// certificate for each host through ACME.
	Secret string `json:"secret,omitempty"`
	// AllowHTTP serves plain HTTP requests, on every listener, instead of redirecting them.
	AllowHTTP bool `json:"allowHttp,omitempty"`
	// HSTS is the max-age of the Strict-Transport-Security header; 0 sends none.
	HSTS Duration `json:"hsts,omitzero"`
}

// TLSHost is a host name, or a wildcard, that services want to serve over HTTPS.
type TLSHost struct {
	Host string
	// Groups name the host, in alphabetical order. Several can, with different path prefixes.
	Groups []string
	// Secret holds the certificate; empty for ACME.
	Secret string
}

// TLSHosts lists the hosts of all services with HTTPS, in alphabetical order.
func (s *State) TLSHosts() []TLSHost {
	byHost := map[string]TLSHost{}
	for name, g := range s.Groups.All() {
		if g.Service == nil || g.Service.HTTPS == nil {
			continue
		}
		for _, host := range g.Service.Hosts {
			byHost[host] = TLSHost{Host: host, Groups: append(byHost[host].Groups, name), Secret: g.Service.HTTPS.Secret}
		}
	}

	hosts := make([]TLSHost, 0, len(byHost))
	for _, host := range slices.Sorted(maps.Keys(byHost)) {
		hosts = append(hosts, byHost[host])
	}
	return hosts
}
