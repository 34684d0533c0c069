package keyservice

import (
	"context"
	"sync"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/keyclients"
	"github.com/pacelinehq/paceline/durablekeys/keyserver"
	"github.com/pacelinehq/paceline/durablekeys/silence"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
)

// Port is the server of durable keys for the proxy, which outlasts the node's store in an upgrade in place.
type Port struct {
	cluster Cluster

	// mu is held for reading during a request to the node's own server, so that PassOn waits for those.
	mu     sync.RWMutex
	server durablekeys.Server

	calls *silence.Calls // to the node's own server

	clients *keyclients.List
}

var _ durablekeys.ClientTracker = (*Port)(nil)

// OpenPort returns the server that the proxy puts behind the keys port.
// clientsFile records the instances that know the port; "" keeps them in memory.
func (s *Service) OpenPort(home keyserver.Home, port int, clientsFile string) *Port {
	server := keyserver.New(s.cfg.Cluster, s.cfg.Keys, home)
	s.port = &Port{
		cluster: s.cfg.Cluster, server: server, calls: server.Calls(),
		clients: keyclients.Open(s.cfg.Node, port, clientsFile, s.cfg.Log),
	}
	return s.port
}

// Port returns what [Service.OpenPort] has made, or nil.
func (s *Service) Port() *Port { return s.port }

// Run keeps the record of the port's clients until ctx ends.
func (p *Port) Run(ctx context.Context) { p.clients.Run(ctx) }

// HasClients reports whether an instance of this node may still send its token to the keys port. The proxy holds the port meanwhile.
func (p *Port) HasClients(s *fsm.State) bool { return p.clients.Update(s) }

// Serve implements [durablekeys.Server].
func (p *Port) Serve(ctx context.Context, r durablekeys.Request) durablekeys.Response {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.server.Serve(ctx, r)
}

// GroupOf implements [durablekeys.Server].
func (p *Port) GroupOf(ctx context.Context, token string) (string, error) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.server.GroupOf(ctx, token)
}

// AddCalls adds what the port has heard from owners to what the proxy has seen of them.
func (p *Port) AddCalls(owners map[string]silence.Seen) {
	s := p.cluster.State()
	p.calls.AddTo(owners, func(id string) bool {
		i, exists := s.Instances.Get(id)
		return !exists || i.State.Terminal()
	})
}

// Relay passes the storage's requests and the calls of turns to the successor of a node that has yielded.
type Relay interface {
	durablekeys.Server
	turns.Caller
}

// PassOn sends all further turns, and all further requests at the open port, to the node's successor.
// It returns when the port's earlier requests have ended.
func (s *Service) PassOn(successor Relay) {
	s.client.Redirect(successor)
	if s.port == nil {
		return
	}

	s.port.mu.Lock()
	defer s.port.mu.Unlock()
	s.port.server = successor
}
