package routing

import (
	"cmp"
	"encoding/hex"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/fsm"
)

// Shared is the port under which [Routes] know the shared listener.
const Shared = 0

// Routes finds the group that a request is for. It is immutable and safe for
// concurrent use.
//
// A request belongs to the service that names its host, then to one that names
// a wildcard for it, then to one for any host; among those, to the one with
// the longest path prefix. The HTTP and HTTPS listeners ([Routes.TLSHost]) and
// internal services ([Routes.Internal]) have tables of their own.
type Routes struct {
	ports    map[int]*portRoutes
	tls      tlsHosts
	internal map[int]InternalPort
}

// InternalPort is the port of an internal service.
type InternalPort struct {
	Port     int
	Protocol string
	Group    string
}

// portRoutes are the routes of one listener.
type portRoutes struct {
	tcp      string // the group of a tcp listener
	exact    map[string][]prefixRoute
	wildcard map[string][]prefixRoute // by the name after "*."
	any      []prefixRoute
}

// prefixRoute leads from a path prefix to a group. The prefix has no slash at
// its end, and is decoded.
type prefixRoute struct {
	prefix string
	group  string
	// hasEscapable says that requests may have some bytes of the prefix percent-encoded.
	hasEscapable bool
}

// NewRoutes indexes the services of all groups. The state refuses services
// that overlap; should two do so none the less, the first group by name wins.
func NewRoutes(groups iter.Seq2[string, *fsm.Group]) *Routes {
	r := &Routes{
		ports:    map[int]*portRoutes{},
		tls:      tlsHosts{exact: map[string]*TLSHost{}, wildcard: map[string]*TLSHost{}},
		internal: map[int]InternalPort{},
	}
	for name, g := range groups {
		if g.Service == nil {
			continue
		}
		if g.Service.Internal != nil { // whatever else it says, it gets no public route
			r.addInternal(g.Service.Internal, name)
			continue
		}

		s := g.Service.WithDefaults()
		for _, l := range s.Listeners {
			r.add(l, &s, name)
		}
		if s.HTTPS != nil {
			for _, host := range s.Hosts {
				r.tls.add(host, newPrefixRoute(&s, name))
			}
		}
	}

	for _, p := range r.ports {
		p.sort()
	}
	r.tls.sort()
	return r
}

// With returns routes that also have the services of further groups, and leaves r as it is. It takes far less
// time than [NewRoutes] for all groups. Should two services overlap, the one in r wins.
func (r *Routes) With(groups iter.Seq2[string, *fsm.Group]) *Routes {
	added := NewRoutes(groups)
	return &Routes{
		ports: merged(r.ports, added.ports, (*portRoutes).with),
		tls: tlsHosts{
			exact:    merged(r.tls.exact, added.tls.exact, (*TLSHost).with),
			wildcard: merged(r.tls.wildcard, added.tls.wildcard, (*TLSHost).with),
		},
		internal: merged(r.internal, added.internal, func(first, _ InternalPort) InternalPort { return first }),
	}
}

// merged returns the entries of two maps, and changes neither. join combines the values of a key that both have.
func merged[K comparable, V any](old, added map[K]V, join func(old, added V) V) map[K]V {
	if len(added) == 0 {
		return old
	}
	if len(old) == 0 {
		return added
	}

	all := maps.Clone(old)
	for key, value := range added {
		if before, exists := old[key]; exists {
			value = join(before, value)
		}
		all[key] = value
	}
	return all
}

func (p *portRoutes) with(added *portRoutes) *portRoutes {
	return &portRoutes{
		tcp:      cmp.Or(p.tcp, added.tcp),
		exact:    merged(p.exact, added.exact, joinRoutes),
		wildcard: merged(p.wildcard, added.wildcard, joinRoutes),
		any:      joinRoutes(p.any, added.any),
	}
}

func joinRoutes(old, added []prefixRoute) []prefixRoute {
	all := slices.Concat(old, added)
	sortByPrefix(all)
	return all
}

func (r *Routes) addInternal(l *fsm.InternalListener, group string) {
	_, isTaken := r.internal[l.Port]
	if l.Port != 0 && !isTaken {
		r.internal[l.Port] = InternalPort{Port: l.Port, Protocol: cmp.Or(l.Protocol, fsm.ProtocolHTTP), Group: group}
	}
}

func newPrefixRoute(s *fsm.Service, group string) prefixRoute {
	prefix := strings.TrimRight(s.DecodedPathPrefix(), "/")
	return prefixRoute{prefix, group, slices.ContainsFunc([]byte(prefix), isEscapable)}
}

func (r *Routes) add(l fsm.Listener, s *fsm.Service, group string) {
	p := r.ports[l.Port]
	if p == nil {
		p = &portRoutes{exact: map[string][]prefixRoute{}, wildcard: map[string][]prefixRoute{}}
		r.ports[l.Port] = p
	}
	if l.Protocol == fsm.ProtocolTCP {
		p.tcp = cmp.Or(p.tcp, group)
		return
	}
	route := newPrefixRoute(s, group)
	if len(s.Hosts) == 0 {
		p.any = append(p.any, route)
	}
	for _, h := range s.Hosts {
		if name, wild := strings.CutPrefix(h, "*."); wild {
			p.wildcard[name] = append(p.wildcard[name], route)
			continue
		}
		p.exact[h] = append(p.exact[h], route)
	}
}

func (p *portRoutes) sort() {
	sortByPrefix(p.any)
	for _, m := range []map[string][]prefixRoute{p.exact, p.wildcard} {
		for _, list := range m {
			sortByPrefix(list)
		}
	}
}

// sortByPrefix puts the longest prefixes first; the order of equal ones stays.
func sortByPrefix(list []prefixRoute) {
	slices.SortStableFunc(list, func(a, b prefixRoute) int { return cmp.Compare(len(b.prefix), len(a.prefix)) })
}

// Ports lists the ports of listeners of their own, in order, each with its
// protocol.
func (r *Routes) Ports() []fsm.Listener {
	var list []fsm.Listener
	for port, p := range r.ports {
		if port == Shared {
			continue
		}
		l := fsm.Listener{Port: port, Protocol: fsm.ProtocolHTTP}
		if p.tcp != "" {
			l.Protocol = fsm.ProtocolTCP
		}
		list = append(list, l)
	}
	slices.SortFunc(list, func(a, b fsm.Listener) int { return cmp.Compare(a.Port, b.Port) })
	return list
}

// InternalPorts lists the ports of internal services, in order.
func (r *Routes) InternalPorts() []InternalPort {
	return slices.SortedFunc(maps.Values(r.internal), func(a, b InternalPort) int { return cmp.Compare(a.Port, b.Port) })
}

// Internal returns the internal service that has a port. It takes every request there, whatever its host and path.
func (r *Routes) Internal(port int) (service InternalPort, ok bool) {
	service, ok = r.internal[port]
	return service, ok
}

// TCP returns the group of a tcp listener.
func (r *Routes) TCP(port int) (group string, ok bool) {
	p := r.ports[port]
	if p == nil || p.tcp == "" {
		return "", false
	}
	return p.tcp, true
}

// maxHost is the longest host name that can match anything.
const maxHost = 255

// HTTP returns the group that a request on a listener is for. host is the
// value of the Host field, of any case and with or without a port; path is the
// request's path as it was sent. It does not allocate.
func (r *Routes) HTTP(port int, host, path []byte) (group string, ok bool) {
	p := r.ports[port]
	if p == nil {
		return "", false
	}
	if len(p.exact)+len(p.wildcard) > 0 {
		var buf [maxHost]byte
		name := hostName(buf[:0], host)
		if group, ok = match(p.exact[string(name)], path); ok {
			return group, true
		}
		if dot := slices.Index(name, '.'); dot > 0 {
			if group, ok = match(p.wildcard[string(name[dot+1:])], path); ok {
				return group, true
			}
		}
	}
	return match(p.any, path)
}

// hostName appends a host in lower case, without its port and without the dot
// at the end of a fully qualified name.
func hostName(dst, host []byte) []byte {
	if len(host) > 0 && host[0] != '[' { // not an IPv6 literal
		if colon := slices.Index(host, ':'); colon >= 0 {
			host = host[:colon]
		}
	}
	if n := len(host); n > 0 && host[n-1] == '.' {
		host = host[:n-1]
	}
	if len(host) > maxHost {
		return dst
	}
	for _, c := range host {
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		dst = append(dst, c)
	}
	return dst
}

// match returns the first route whose prefix is the path's, up to a slash or
// the path's end.
func match(list []prefixRoute, path []byte) (string, bool) {
	for k := range list {
		n, ok := list[k].begins(path)
		if ok && (len(path) == n || path[n] == '/' || n == 0) {
			return list[k].group, true
		}
	}
	return "", false
}

// begins reports whether a path begins with the prefix, and how many of its bytes that takes.
func (r *prefixRoute) begins(path []byte) (n int, ok bool) {
	if !r.hasEscapable {
		n = len(r.prefix)
		return n, len(path) >= n && string(path[:n]) == r.prefix
	}

	for i := range len(r.prefix) {
		c := r.prefix[i]
		switch {
		case n < len(path) && path[n] == c:
			n++
		case isEscapable(c) && beginsWithEscape(path[n:], c):
			n += len("%00")
		default:
			return 0, false
		}
	}
	return n, true
}

// isEscapable reports whether a byte of a prefix also matches its percent-encoded form.
func isEscapable(c byte) bool { return c == ' ' || c >= utf8.RuneSelf }

// beginsWithEscape reports whether a path begins with the percent-encoded form of a byte, in either case.
func beginsWithEscape(path []byte, c byte) bool {
	if len(path) < len("%00") || path[0] != '%' {
		return false
	}
	var decoded [1]byte
	_, err := hex.Decode(decoded[:], path[1:3])
	return err == nil && decoded[0] == c
}
