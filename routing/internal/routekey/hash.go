package routekey

import (
	"net/netip"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
)

// HashSource is the part of a request that the hash balancers hash.
type HashSource struct {
	kind string // "", "ip", "header", "cookie", "query"
	name string
}

// NewHashSource returns the source of a service's balancer.
func NewHashSource(s *fsm.Service) HashSource {
	switch s.Balancer.Policy {
	case fsm.BalanceIPHash:
		return HashSource{kind: "ip"}
	case fsm.BalanceHash:
		kind, name, _ := strings.Cut(s.Balancer.HashOn, ":")
		return HashSource{kind: kind, name: name}
	}
	return HashSource{}
}

// IsSet reports whether the service balances by a hash.
func (h *HashSource) IsSet() bool { return h.kind != "" }

// Of returns the hash of that part of a request, or of the client's address when the
// request does not have it.
func (h *HashSource) Of(client netip.Addr, req *http1.Request) uint64 {
	var v []byte
	switch h.kind {
	case "":
		return 0
	case "header":
		v = http1.Lookup(req.Fields, h.name)
	case "cookie":
		v = http1.CookieValue(req.Fields, h.name)
	case "query":
		v = http1.QueryValue(req.Query, h.name)
	}
	if v == nil {
		return HashAddr(client)
	}
	return xxh3.Hash(v)
}

// HashAddr returns the hash of a client's address.
func HashAddr(a netip.Addr) uint64 {
	b := a.As16()
	return xxh3.Hash(b[:])
}
