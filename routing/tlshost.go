package routing

import (
	"bytes"
	"strings"
)

// TLSHost is a host name or a wildcard that services with HTTPS name. It has one certificate.
type TLSHost struct {
	name   string
	routes []prefixRoute
}

// Name returns the host as services name it, which is the key of its certificate.
func (h *TLSHost) Name() string { return h.name }

// Group returns the group with the longest prefix of a path. Unlike with [Routes.HTTP], a
// path that none of the host's services takes never falls through to those of a wildcard.
func (h *TLSHost) Group(path []byte) (group string, ok bool) { return match(h.routes, path) }

func (h *TLSHost) with(added *TLSHost) *TLSHost {
	return &TLSHost{name: h.name, routes: joinRoutes(h.routes, added.routes)}
}

// tlsHosts are the routes of the HTTP and HTTPS listeners.
type tlsHosts struct {
	exact    map[string]*TLSHost
	wildcard map[string]*TLSHost // by the name after "*."
}

func (t *tlsHosts) add(host string, route prefixRoute) {
	table := t.exact
	key, isWildcard := strings.CutPrefix(host, "*.")
	if isWildcard {
		table = t.wildcard
	}

	if table[key] == nil {
		table[key] = &TLSHost{name: host}
	}
	table[key].routes = append(table[key].routes, route)
}

func (t *tlsHosts) sort() {
	for _, table := range []map[string]*TLSHost{t.exact, t.wildcard} {
		for _, h := range table {
			sortByPrefix(h.routes)
		}
	}
}

// TLSHost returns the host that a TLS server name or a Host field means: the exact one, else
// its wildcard, else nil. It takes at most two map lookups and does not allocate.
func (r *Routes) TLSHost(host []byte) *TLSHost {
	var buf [maxHost]byte
	name := hostName(buf[:0], host)
	if h := r.tls.exact[string(name)]; h != nil {
		return h
	}
	if dot := bytes.IndexByte(name, '.'); dot > 0 {
		return r.tls.wildcard[string(name[dot+1:])]
	}
	return nil
}

// HostName returns the name in a Host field as services write it: in lower case, without a
// port or a final dot.
func HostName(host []byte) string { return string(hostName(nil, host)) }
