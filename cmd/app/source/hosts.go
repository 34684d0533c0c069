package source

import (
	"crypto/rand"
	"net"
	"net/http"
	"slices"
	"strings"
)

// maxFileHosts is how many of a file's hosts apply. A service has a limit, which must leave capacity for those of dev.
const maxFileHosts = 48

// localHosts lead to this machine whatever a DNS server says.
var localHosts = []string{"localhost", "*.localhost", loopback}

// ownHost returns the host that leads to this program alone.
func (p *Program) ownHost() string { return p.group + ".localhost" }

// announcedHost returns the host under which the terminal lists the program.
func (p *Program) announcedHost() string {
	if p.hasLocalhost {
		return loopback
	}
	return p.ownHost()
}

// hosts returns all hosts of the program's service. A web page that rebinds its own name to loopback matches none of them.
// The first is also that of alarms and messages.
func (p *Program) hosts(project *project) (hosts []string) {
	if project.group.Service == nil {
		return nil
	}

	shared := slices.Concat(localHosts, p.options.Hosts)
	written := slices.Clone(project.group.Service.Hosts)
	written = slices.DeleteFunc(written, func(host string) bool { return slices.Contains(shared, host) })
	if !p.hasLocalhost {
		shared = nil
	}

	for _, host := range slices.Concat(shared, []string{p.ownHost(), "*." + p.ownHost()}, written[:min(len(written), maxFileHosts)]) {
		if !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// refusePages guards the relay's own port. The proxy passes on a host with its own port or without any, so a request with
// this port has come directly: from the node, or from a web page that has found the relay.
func refusePages(address string, next http.Handler) http.Handler {
	_, port, _ := net.SplitHostPort(address) // that of a listener
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isFromPage := r.Host != address || r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != ""
		if isFromPage && strings.HasSuffix(r.Host, ":"+port) {
			http.Error(w, "this port accepts only requests from the cluster's proxy", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// childAddress returns the address on which children should listen. A web page can try all their ports, but not all loopback
// addresses. Systems such as macOS have only one.
func childAddress() string {
	var random [3]byte
	_, _ = rand.Read(random[:])                                                     // it never fails
	address := net.IPv4(127, 64+random[0]%128, random[1], 1+random[2]%254).String() // beyond those of nodes and pools

	listener, err := net.Listen("tcp", net.JoinHostPort(address, "0"))
	if err != nil {
		return loopback
	}
	_ = listener.Close() // it has accepted nothing
	return address
}
