// Package egress keeps the nodes of a test from reaching a real CA. It gives them an HTTPS proxy
// on loopback that refuses every request. Go never uses a proxy for a loopback address, so a
// test's own CA stays reachable.
package egress

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
)

// private lists the addresses of the tests' nodes, namespaces and containers.
const private = "localhost,127.0.0.0/8,10.0.0.0/8,172.16.0.0/12,192.168.0.0/16"

// ClosedProxy is for nodes that have a loopback interface of their own, where nothing listens on this port.
const ClosedProxy = "http://127.0.0.1:1"

// Proxy refuses every request, and records where it was meant to go.
type Proxy struct {
	server *httptest.Server

	mu      sync.Mutex
	refused []string
}

// Start starts a proxy on loopback.
func Start() *Proxy {
	p := &Proxy{}
	p.server = httptest.NewServer(http.HandlerFunc(p.refuse))
	return p
}

func (p *Proxy) refuse(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if !slices.Contains(p.refused, r.Host) {
		p.refused = append(p.refused, r.Host)
	}
	http.Error(w, "tests must not leave this machine", http.StatusForbidden)
}

// Refused lists the destinations that were asked for, each once, as HOST:PORT.
func (p *Proxy) Refused() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.refused)
}

// Environment returns the variables that direct a program to the proxy. At the end of a
// command's environment, they override the user's own.
func (p *Proxy) Environment() []string { return Environment(p.server.URL) }

// Close stops the proxy.
func (p *Proxy) Close() { p.server.Close() }

// Environment returns the variables that direct a program to the proxy at url. The lowercase one
// is cleared: gRPC's C client would send loopback calls there, because it knows no ranges in no_proxy.
func Environment(url string) []string {
	return []string{"HTTPS_PROXY=" + url, "https_proxy=", "NO_PROXY=" + private, "no_proxy=" + private}
}
