package node

import (
	"context"
	"path/filepath"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/keyclients"
	"github.com/pacelinehq/paceline/durablekeys/keyserver"
	"github.com/pacelinehq/paceline/durablekeys/silence"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const keysPoll = 20 * time.Millisecond

// KeysRelay passes the storage's requests and the calls of turns to the successor of a node that has yielded.
type KeysRelay interface {
	durablekeys.Server
	turns.Caller
}

// keysServer is the server of durable keys for the proxy, which outlasts the node's store in an upgrade in place.
type keysServer struct {
	// mu is held for reading during a request to the node's own server, so that passOn waits for those.
	mu     sync.RWMutex
	server durablekeys.Server

	calls *silence.Calls // to the node's own server

	clients *keyclients.List
}

var _ durablekeys.ClientTracker = (*keysServer)(nil)

// HasClients reports whether an instance of this node may still send its token to the keys port. The proxy holds the port meanwhile.
func (k *keysServer) HasClients(s *fsm.State) bool { return k.clients.Update(s) }

// Serve implements [durablekeys.Server].
func (k *keysServer) Serve(ctx context.Context, r durablekeys.Request) durablekeys.Response {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.server.Serve(ctx, r)
}

// GroupOf implements [durablekeys.Server].
func (k *keysServer) GroupOf(ctx context.Context, token string) (string, error) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.server.GroupOf(ctx, token)
}

// passOn sends all further requests to the node's successor, and returns when the earlier ones have ended.
func (k *keysServer) passOn(successor durablekeys.Server) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.server = successor
}

// newKeysServer returns the server for this process's instances. A predecessor has registered before it yields, so
// its instances count too, if the port has stayed open.
func (n *Node) newKeysServer() *keysServer {
	home := keyserver.Home{Node: n.cfg.Name}
	if !n.env.Takeover.keepsKeysPort() {
		home.Incarnation = n.row.Incarnation
	}
	server := keyserver.New(n.cluster, n.store.DurableKeys(), home)

	path := ""
	if n.env.Storage == nil { // or it does not run on this machine
		path = filepath.Join(n.cfg.DataDir, "key-clients.json")
	}
	return &keysServer{server: server, calls: server.Calls(), clients: keyclients.Open(n.cfg.Name, n.cfg.KeysPort, path, n.log)}
}

// KeyServer serves the requests of instances for their durable keys; nil without the proxy or the store.
func (n *Node) KeyServer() durablekeys.Server {
	if n.keys == nil {
		return nil
	}
	return n.keys
}

// keyOwners returns the node's running instances that have durable keys.
func keyOwners(s *fsm.State, node string) (owners []*fsm.Instance) {
	for name, g := range s.Groups.All() {
		if !g.Service.IsDurable() {
			continue
		}
		for _, i := range s.InstancesOf(name) {
			if _, isRouted := i.Endpoint(); isRouted && i.Node == node {
				owners = append(owners, i)
			}
		}
	}
	return owners
}

// awaitKeyRequests waits until other nodes have no requests at this node's owners of durable keys, which lose their storage
// when the node stops. Once the stop is announced, those proxies hold new ones until the keys have moved or the node is back.
func (n *Node) awaitKeyRequests(ctx context.Context) {
	s := n.cluster.State()
	if row, exists := s.Nodes.Get(n.cfg.Name); !exists || !row.Stopping {
		return
	}
	var ids []string
	for _, i := range keyOwners(s, n.cfg.Name) {
		ids = append(ids, i.ID)
	}

	ctx, cancel := context.WithTimeout(ctx, requestsTimeout)
	defer cancel()
	for len(ids) > 0 && n.isUsedByOthers(ctx, ids) && async.Sleep(ctx, keysPoll) {
	}
	if ctx.Err() != nil {
		n.log.Warn("requests for durable keys did not finish in time; they may fail", "waited", requestsTimeout)
	}
}

func (n *Node) isUsedByOthers(ctx context.Context, instances []string) bool {
	for node, busy := range n.remote.inFlight.Busy(ctx, instances) {
		if node != n.cfg.Name && len(busy) > 0 {
			return true
		}
	}
	return false
}
