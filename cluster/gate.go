package cluster

import (
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
)

// gate delays appends to a peer that does not answer until a heartbeat succeeds.
// Without it, Raft pauses longer after each failed append, up to ten seconds, and
// a node that has come back would wait that long for its first entry.
type gate struct {
	mu   sync.Mutex
	shut map[raft.ServerID]chan struct{}
}

// gateCheck is how often a delayed append checks whether this node still leads.
const gateCheck = 500 * time.Millisecond

// isHeartbeat reports whether an append is a heartbeat, by the same rule as Raft:
// it carries nothing.
func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && req.PrevLogTerm == 0 && len(req.Entries) == 0 && req.LeaderCommitIndex == 0
}

// pass waits until appends may be sent to a peer.
func (g *gate) pass(id raft.ServerID, done <-chan struct{}, r raftView) error {
	g.mu.Lock()
	open := g.shut[id]
	g.mu.Unlock()
	if open == nil {
		return nil
	}
	check := time.NewTicker(gateCheck)
	defer check.Stop()
	for {
		select {
		case <-open:
			return nil
		case <-done:
			return net.ErrClosed
		case <-check.C:
			if r.status().state != raft.Leader {
				return peer.ErrNotLeader
			}
		}
	}
}

// isShut reports whether appends to a peer wait for a heartbeat.
func (g *gate) isShut(id raft.ServerID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.shut[id] != nil
}

// note records the result of a message to a peer. A failed append closes the
// gate, and any success opens it.
func (g *gate) note(id raft.ServerID, heartbeat bool, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	open := g.shut[id]
	switch {
	case err == nil && open != nil:
		close(open)
		delete(g.shut, id)
	case err != nil && open == nil && !heartbeat:
		if g.shut == nil {
			g.shut = map[raft.ServerID]chan struct{}{}
		}
		g.shut[id] = make(chan struct{})
	}
}
