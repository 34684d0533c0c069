package store

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// currentFor is how long a multi copy counts as current after it has had all that another one had.
	currentFor = 5 * time.Second
	// catchUpPatience is how long a reader waits for that before it tries another copy.
	catchUpPatience = 3 * time.Second
	catchUpPoll     = 5 * time.Millisecond
)

// catchUp reports whether a multi copy is current, or becomes so soon. It asks for all shards of the keyspace in one
// call, because the reader will want them next.
func (e *engine) catchUp(ctx context.Context, own *shard) bool {
	if e.isCurrent(own) {
		return true
	}

	st := e.seen.Load()
	e.each(func(s *shard) {
		if s.id.Keyspace == own.id.Keyspace && s.multi != nil {
			for _, node := range e.livePeers(st, s) {
				e.linkFor(node, multiLink).add(s)
			}
		}
	})

	ctx, cancel := context.WithTimeout(ctx, catchUpPatience)
	defer cancel()
	for !e.isCurrent(own) {
		if !async.Sleep(ctx, catchUpPoll) {
			return false
		}
	}
	return true
}

// isCurrent also holds for a copy that has nobody to compare with.
func (e *engine) isCurrent(s *shard) bool {
	st := e.cluster.State()

	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.multi.currentAt) < currentFor || len(e.livePeers(st, s)) == 0
}

// livePeers returns the other nodes that are up and have an in-sync copy of a multi shard. The caller has the shard's lock.
func (e *engine) livePeers(st *fsm.State, s *shard) (nodes []string) {
	for _, store := range s.multi.Row().InSync {
		n, exists := st.Nodes.Get(st.NodeWith(store))
		if store != e.number && exists && n.State != fsm.NodeStateDown {
			nodes = append(nodes, n.Name)
		}
	}
	return nodes
}
