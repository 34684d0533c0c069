package compose

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/pacelinehq/paceline/fsm"
)

// databasePorts are the default ports of databases, caches and brokers.
var databasePorts = []int{
	1433,  // SQL Server
	1521,  // Oracle
	2379,  // etcd
	3306,  // MySQL and MariaDB
	5432,  // PostgreSQL
	5672,  // RabbitMQ
	5984,  // CouchDB
	6379,  // Redis and Valkey
	7687,  // Neo4j
	9042,  // Cassandra
	9092,  // Kafka
	9200,  // Elasticsearch and OpenSearch
	11211, // Memcached
	26257, // CockroachDB
	27017, // MongoDB
}

// mapping is an entry of `ports` with a fixed port on the host.
type mapping struct {
	at                Place
	published, target int
	isHTTP            bool
}

// servicePorts are the TCP ports of a service.
type servicePorts struct {
	// declared are all that the file names, inside the container.
	declared []int
	// public are those that Docker Compose opens on all addresses of its machine, and bound those on one address.
	public, bound []mapping
}

func (t *translation) setPorts(s *service) {
	ports := t.readPorts(s)
	route, main := t.routeHosts(s, ports.declared)
	isRouted := route != nil
	for _, m := range ports.public {
		switch chosen := s.extension.Publish; {
		case len(s.extension.Hosts) > 0 && m.target == main: // or it would be a way around HTTPS
			t.note(m.at, "port %d is not published: x-paceline.hosts takes its place", m.published)
			continue
		case isRouted && m.target == main:
			t.note(m.at, "port %d is not published: x-paceline.listen takes its place", m.published)
			continue
		case chosen != nil && !slices.Contains(*chosen, m.published):
			t.note(m.at, "port %d is not published: x-paceline.publish omits it", m.published)
			continue
		}

		route = cmp.Or(route, &fsm.Service{})
		main = cmp.Or(main, m.target)
		t.publish(s, route, main, m)
	}

	for _, m := range ports.bound {
		if route != nil {
			t.note(m.at, "port %d is not published on its address: the project reaches it as %s:%d", m.published, s.Name, m.target)
			continue
		}
		route, main = &fsm.Service{Internal: &fsm.InternalListener{Port: m.published, Protocol: fsm.ProtocolTCP}}, m.target
		t.warn(m.at, "port %d stays private: the nodes reach it at 127.0.0.1, and other projects need a link; to publish a site, add x-paceline.hosts", m.published)
	}

	s.group.Service = route
	if main != 0 {
		s.template.Networking = &fsm.Networking{ContainerPort: main}
	}

	others := append(ports.declared, t.mentionedPorts(s)...)
	slices.Sort(others)
	s.template.Container.Ports = slices.DeleteFunc(slices.Compact(others), func(port int) bool { return port == main })
}

func (t *translation) publish(s *service, route *fsm.Service, main int, m mapping) {
	if slices.ContainsFunc(route.Listeners, func(l fsm.Listener) bool { return l.Port == m.published }) { // for IPv4, and for IPv6
		return
	}
	if len(route.Hosts) > 0 && len(route.Listeners) == 0 {
		route.Listeners = []fsm.Listener{{}}
	}

	listener := fsm.Listener{Port: m.published, Protocol: fsm.ProtocolTCP}
	switch {
	case m.target != main:
		listener.TargetPort = m.target
	case m.isHTTP:
		listener.Protocol = fsm.ProtocolHTTP
	}
	route.Listeners = append(route.Listeners, listener)

	if slices.Contains(databasePorts, m.target) || isDatabaseImage(s.Image) {
		t.warn(m.at, `port %d is PUBLIC on every node, and service %s seems to be a database; to keep it private, write "127.0.0.1:%d:%d"`, m.published, s.Name, m.published, m.target)
	} else {
		t.warn(m.at, "port %d is PUBLIC on every node", m.published)
	}
	if m.published == 80 || m.published == 443 {
		t.note(m.at, "nodes that serve HTTPS have ports 80 and 443 themselves, and refuse these; there, use x-paceline.hosts")
	}
	if listener.Protocol == fsm.ProtocolTCP {
		old := t.facts.Groups[s.group.Name]
		isNewPort := t.isNew(s) || old.Service == nil || !slices.Contains(old.Service.Listeners, listener)
		t.introduce(isNewPort, m.at, "a published port is raw TCP, without the client's address; for HTTP with X-Forwarded-For, set x-paceline.hosts or app_protocol: http")
	}
}

func (t *translation) readPorts(s *service) (ports servicePorts) {
	isReachable := t.hasOpenNetwork(s)
	for _, p := range s.Ports {
		target := int(p.Target)
		at := t.at(s, "ports", cmp.Or(p.Published, strconv.Itoa(target)))
		if protocol := strings.ToLower(p.Protocol); protocol != "" && protocol != fsm.ProtocolTCP {
			t.refuse(t.at(s, "ports", p.Protocol), "remove the port, or run this service outside Paceline", "only TCP is supported, and service %s has a %s port", s.Name, protocol)
			continue
		}
		ports.declared = append(ports.declared, target)

		first, _, isRange := strings.Cut(p.Published, "-")
		published, err := strconv.ParseUint(cmp.Or(first, "0"), 10, 16)
		m := mapping{at: at, published: int(published), target: target, isHTTP: p.AppProtocol == fsm.ProtocolHTTP}
		switch {
		case err != nil:
			t.refuse(at, "write a number from 1 to 65535", "%q is not a port", p.Published)
		case published == 0 || isRange:
			t.note(at, "port %d of service %s is not published, because it has no fixed port on the host", target, s.Name)
		case !isReachable:
			t.introduce(t.isNew(s), at, fmt.Sprintf("port %d is not published, as under Docker Compose: service %s has only internal networks", published, s.Name))
		case isEveryAddress(p.HostIP):
			ports.public = append(ports.public, m)
		default:
			ports.bound = append(ports.bound, m)
		}
	}

	for _, written := range s.Expose {
		ports.declared = append(ports.declared, t.exposed(s, written)...)
	}
	return ports
}

func isEveryAddress(hostIP string) bool {
	address, err := netip.ParseAddr(strings.Trim(hostIP, "[]"))
	return hostIP == "" || (err == nil && address.IsUnspecified())
}

// hasOpenNetwork reports whether Docker would publish the ports of a service.
func (t *translation) hasOpenNetwork(s *service) bool {
	isOpen := func(name string) bool { return !t.model.Networks[name].Internal }
	if len(s.Networks) == 0 || slices.ContainsFunc(slices.Collect(maps.Keys(s.Networks)), isOpen) {
		return true
	}

	t.warn(t.at(s, "networks"), "service %s is NOT isolated by its internal network: it can connect anywhere, "+
		"and other projects and machines of the nodes' private network reach its declared ports; protect it with a password", s.Name)
	return false
}

// exposed returns the TCP ports of an entry of `expose`.
func (t *translation) exposed(s *service, written string) (ports []int) {
	at := t.at(s, "expose", written)
	parsed, err := types.ParsePortConfig(written)
	if err != nil {
		t.refuse(at, "write a number from 1 to 65535", "%q is not a port", written)
	}

	for _, p := range parsed {
		if p.Protocol == fsm.ProtocolTCP {
			ports = append(ports, int(p.Target))
		} else {
			t.note(at, "expose has no effect for %s: services reach each other only over TCP", p.Protocol)
		}
	}
	return ports
}

// routeHosts returns the route for x-paceline.hosts or listen, and the container's port that serves it; nil and 0 without them.
func (t *translation) routeHosts(s *service, declared []int) (route *fsm.Service, main int) {
	own := s.extension
	if len(own.Hosts) == 0 && own.Listen == nil {
		if own.HTTPS || own.Port != 0 {
			t.refuse(t.at(s, extensionKey), "add hosts, such as [shop.example.com]", "x-paceline.https and x-paceline.port need hosts")
		}
		return nil, 0
	}

	main = own.Port
	if distinct := slices.Compact(slices.Sorted(slices.Values(declared))); main == 0 && len(distinct) == 1 {
		main = distinct[0]
	}
	if main == 0 {
		t.refuse(t.at(s, extensionKey, "hosts"), "name the container's HTTP port with x-paceline.port", "service %s does not have exactly one port", s.Name)
	}

	route = &fsm.Service{}
	for _, host := range own.Hosts {
		route.Hosts = append(route.Hosts, strings.ToLower(host))
	}
	if own.Listen != nil && !own.HTTPS { // with HTTPS, port 80 redirects anyway
		route.Listeners = slices.Compact([]fsm.Listener{{}, {Port: *own.Listen}})
	}
	if own.HTTPS {
		route.HTTPS = &own.httpsSettings
		route.HTTPS.Secret = t.secretNamed(route.HTTPS.Secret)
	}
	return route, main
}

// checkPublishedPorts refuses a port of the nodes that the project needs twice.
func (t *translation) checkPublishedPorts() {
	holders := map[int]string{}
	if slices.ContainsFunc(t.services, func(s *service) bool { return s.extension.HTTPS }) {
		holders[80], holders[443] = "x-paceline.https", "x-paceline.https"
	}

	for _, s := range t.services {
		if s.group.Service == nil {
			continue
		}
		for _, port := range s.group.Service.NodePorts() {
			if listen := s.extension.Listen; listen != nil && *listen == port { // HTTP services share a port
				continue
			}
			if holder := holders[port]; holder != "" {
				t.refuse(t.at(s, "ports", strconv.Itoa(port)), "remove it, or publish another port", "service %s cannot publish port %d, which %s needs", s.Name, port, holder)
			}
			holders[port] = "service " + s.Name
		}
	}
}
