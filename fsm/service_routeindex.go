package fsm

import (
	"iter"
	"slices"
	"strings"

	"github.com/tidwall/btree"
)

// routeIndex finds groups by the hosts of their services, so that a new service is not compared with all others.
// It saves a scan and never changes a result, so it is neither hashed nor saved. The zero value means not known.
type routeIndex struct {
	// keys is a *routeTree of [routeKeys], which never changes once it is in a state. If the field had that
	// type, each package that sees the state would compile the B-tree's generic methods again.
	keys   any
	groups uint64 // the digest of the groups that keys describes
}

type routeTree = btree.Map[string, struct{}]

// anyHost stands in the index for a service that takes requests whatever their host.
const anyHost = ""

// routeKeys returns "HOST GROUP" for each host of a row of the groups, which may be nil.
func routeKeys(row any) (keys []string) {
	g, _ := row.(*Group)
	if g == nil || g.Service == nil {
		return nil
	}

	for _, host := range g.Service.Hosts {
		keys = append(keys, host+" "+g.Name)
	}
	if !g.Service.IsInternal() && !g.Service.isRoutedByHost() {
		keys = append(keys, anyHost+" "+g.Name)
	}
	return keys
}

// isRoutedByHost reports whether a service gets only requests for the hosts that it names.
func (s *Service) isRoutedByHost() bool {
	isTCP := func(l Listener) bool { return l.Protocol == ProtocolTCP }
	return len(s.Hosts) > 0 && !slices.ContainsFunc(s.Listeners, isTCP)
}

// indexRoutes brings the index up to date with the groups that the entry has changed, or builds it.
func (tx *Tx) indexRoutes() {
	if tx.routes.keys == nil || tx.reset {
		tx.routes = newRouteIndex(&tx.Groups)
		return
	}

	for _, c := range tx.changes {
		if c.Table == TableGroups {
			tx.routes.replace(routeKeys(c.Old()), routeKeys(c.New()))
		}
	}
	tx.routes.groups = tx.Groups.Digest()
}

func newRouteIndex(groups *Table[Group]) routeIndex {
	keys := new(routeTree)
	for _, g := range groups.All() {
		for _, key := range routeKeys(g) {
			keys.Set(key, struct{}{})
		}
	}
	return routeIndex{keys: keys, groups: groups.Digest()}
}

// replace exchanges a group's keys in a copy of the tree.
func (x *routeIndex) replace(before, after []string) {
	if slices.Equal(before, after) {
		return
	}

	header := *x.keys.(*routeTree) // Copy writes to the header, which other states share
	keys := header.Copy()
	for _, key := range before {
		keys.Delete(key)
	}
	for _, key := range after {
		keys.Set(key, struct{}{})
	}
	x.keys = keys
}

// appendGroups appends the names of the groups that have a host.
func (x *routeIndex) appendGroups(names []string, host string) []string {
	prefix := host + " "
	x.keys.(*routeTree).Ascend(prefix, func(key string, _ struct{}) bool {
		name, hasHost := strings.CutPrefix(key, prefix)
		if hasHost {
			names = append(names, name)
		}
		return hasHost
	})
	return names
}

// possibleRivals yields, in order, at least the groups whose services could take the same requests as a service, or
// have its port. It yields all groups if the service has more than exact hosts, or if the services have to be counted.
func (tx *Tx) possibleRivals(s *Service) iter.Seq2[string, *Group] {
	isWildcard := func(host string) bool { return strings.HasPrefix(host, "*") }
	hasOnlyExactHosts := s.isRoutedByHost() && len(s.NodePorts()) == 0 && !slices.ContainsFunc(s.Hosts, isWildcard)
	if !hasOnlyExactHosts || tx.routes.keys == nil || tx.reset || tx.Groups.Len() >= maxServices {
		return tx.Groups.All()
	}

	names := tx.routes.appendGroups(nil, anyHost)
	for _, host := range s.Hosts {
		_, parent, _ := strings.Cut(host, ".")
		names = tx.routes.appendGroups(names, host)
		names = tx.routes.appendGroups(names, "*."+parent)
	}
	for _, c := range tx.changes { // the index describes the groups before this entry
		if c.Table == TableGroups {
			names = append(names, c.Key)
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)

	return func(yield func(string, *Group) bool) {
		for _, name := range names {
			if g, exists := tx.Groups.Get(name); exists && !yield(name, g) {
				return
			}
		}
	}
}
