package proxy

import (
	"bytes"
	"net/netip"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
)

// whyDenied says why a service's allowFrom refuses a client, or "". fields is nil for a TCP connection.
//
// It is stricter than [party.clientOf], which only charges limits: a trusted proxy never passes for its client, and
// since one of the two forwarding headers may be the client's own, each that is there must name an allowed address.
func (c *party) whyDenied(t *target, fields []http1.Field) string {
	if len(t.spec.AllowFrom) == 0 {
		return ""
	}

	clients := []netip.Addr{c.peer}
	if c.trusted {
		forwarded := c.forwardedClients(fields)
		if len(forwarded) > 0 || !c.isPeerForwarded {
			clients = forwarded
		}
	}
	if len(clients) == 0 || slices.Contains(clients, netip.Addr{}) {
		return "the service admits only some addresses, and the trusted proxy in front has not named the client's"
	}

	for _, client := range clients {
		if !slices.ContainsFunc(t.allowed, func(r netip.Prefix) bool { return r.Contains(client.WithZone("")) }) {
			return "the service does not admit the address " + client.WithZone("").String()
		}
	}
	return ""
}

// guesser returns to whom a failed login is charged: the peer, unless the forwarding headers agree on a client.
func (c *party) guesser(fields []http1.Field) netip.Addr {
	if !c.trusted {
		return c.peer
	}

	clients := slices.Compact(c.forwardedClients(fields))
	if len(clients) != 1 || !clients[0].IsValid() {
		return c.peer
	}
	return clients[0]
}

// forwardedClients returns the client according to each forwarding header that is there.
func (c *party) forwardedClients(fields []http1.Field) (clients []netip.Addr) {
	standard := header.Elements(fields, "Forwarded")
	for k, element := range standard {
		standard[k] = header.Parameter(element, "for")
	}

	for _, nodes := range [][][]byte{header.Elements(fields, "X-Forwarded-For"), standard} {
		if len(nodes) > 0 {
			clients = append(clients, c.p.lastUntrusted(nodes))
		}
	}
	return clients
}

// lastUntrusted returns the last address of a chain that is no trusted proxy, else the first. It is the zero Addr if
// that is unknown.
func (p *Proxy) lastUntrusted(nodes [][]byte) (client netip.Addr) {
	for _, node := range slices.Backward(nodes) {
		addr, err := netip.ParseAddr(string(header.WithoutPort(node)))
		if err != nil {
			return netip.Addr{}
		}

		client = addr.Unmap()
		if !p.trusts(client) {
			break
		}
	}
	return client
}

// narrowsAccess reports whether a change of a public service may lock out a client that was admitted. A new value of its
// password secret does too.
func narrowsAccess(before, after *fsm.Service) bool {
	switch {
	case after.IsInternal():
		return true
	case after.BasicAuthSecret != "" && after.BasicAuthSecret != before.BasicAuthSecret:
		return true
	case dropsOrigin(originsOf(before), originsOf(after)):
		return true
	case slices.Equal(before.AllowFrom, after.AllowFrom) || len(after.AllowFrom) == 0:
		return false
	}

	allowed := after.AllowedRanges()
	isDropped := func(old netip.Prefix) bool {
		return !slices.ContainsFunc(allowed, func(r netip.Prefix) bool { return r.Bits() <= old.Bits() && r.Contains(old.Addr()) })
	}
	return len(before.AllowFrom) == 0 || slices.ContainsFunc(before.AllowedRanges(), isDropped)
}

// clientOf returns the address of the user who sent a request. Behind trusted proxies it
// is the last address in X-Forwarded-For that is not one of them.
func (c *party) clientOf(req *http1.Request) netip.Addr {
	client := c.peer
	if !c.trusted {
		return client
	}
	for k := len(req.Fields) - 1; k >= 0; k-- {
		f := &req.Fields[k]
		if !http1.EqualName(f.Name, "X-Forwarded-For") {
			continue
		}
		list := f.Value
		for len(list) > 0 {
			comma := bytes.LastIndexByte(list, ',')
			a, err := netip.ParseAddr(string(header.WithoutPort(bytes.TrimSpace(list[comma+1:]))))
			if err != nil {
				return client // nothing before it can be trusted
			}
			if client = a.Unmap(); !c.p.trusts(client) {
				return client
			}
			list = list[:max(comma, 0)]
		}
	}
	return client
}
