package cluster

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/internal/async"
)

// spares are Raft streams that a voter of a large cluster keeps open to all other nodes, in case it is elected.
// Without them, its first entry would wait for dozens of handshakes. Nothing is sent on a spare until it is taken.
type spares struct {
	mu     sync.Mutex
	byNode map[string]*spare
}

// spare is an idle stream, and the goroutine that waits for its end.
type spare struct {
	*peer.Stream
	// intact is set before watched closes, and says that the wait was interrupted.
	intact  bool
	watched chan struct{}
}

// add keeps a stream to a node that has none, until it is taken or ends.
func (s *spares) add(g *async.Group, node string, stream *peer.Stream) {
	added := &spare{Stream: stream, watched: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()

	isWatched := g.Go(func() {
		defer close(added.watched)
		_, err := stream.Read(make([]byte, 1))
		added.intact = errors.Is(err, os.ErrDeadlineExceeded)
		if !added.intact {
			stream.Discard()
		}
	})
	if !isWatched {
		stream.Discard()
		return
	}

	if s.byNode == nil {
		s.byNode = map[string]*spare{}
	}
	s.byNode[node] = added
}

// has reports whether there is an open stream to one process of a node.
func (s *spares) has(node string, inc uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	found := s.byNode[node]
	if found == nil || found.Peer.Inc != inc {
		return false
	}
	select {
	case <-found.watched:
		return false
	default:
		return true
	}
}

// take returns the open stream to one process of a node, or nil. Either way, the node has no spare afterwards.
func (s *spares) take(node string, inc uint64) *peer.Stream {
	s.mu.Lock()
	found := s.byNode[node]
	delete(s.byNode, node)
	s.mu.Unlock()
	if found == nil {
		return nil
	}

	if found.Peer.Inc != inc || found.SetReadDeadline(time.Unix(1, 0)) != nil {
		found.Discard()
		return nil
	}
	<-found.watched
	if !found.intact || found.SetReadDeadline(time.Time{}) != nil {
		found.Discard()
		return nil
	}
	return found.Stream
}

// keepOnly closes the streams that are not wanted.
func (s *spares) keepOnly(isWanted func(node string, inc uint64) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for node, found := range s.byNode {
		if !isWanted(node, found.Peer.Inc) {
			found.Discard()
			delete(s.byNode, node)
		}
	}
}

// prepareFailover keeps open, in a large cluster, the streams that a change of leader will need.
func (s *raftStream) prepareFailover(ctx context.Context) {
	size := len(s.raft.servers())
	var resized time.Time
	for wait := s.cfg.Timing.Rejoin / 4; async.Sleep(ctx, wait); {
		all := s.raft.servers()
		if len(all) != size {
			size, resized = len(all), time.Now()
		}

		isVoter := all.isVoter(s.cfg.Name)
		s.spares.keepOnly(func(node string, inc uint64) bool {
			row, _ := s.dir.get(node)
			return isVoter && all.isLarge() && row.Inc == inc && s.isAlive(row)
		})

		if all.isLarge() && time.Since(resized) >= s.cfg.Timing.Rejoin { // while nodes join, voters have handshakes enough
			s.connectAhead(ctx, all)
		}

		wait = s.cfg.Timing.Rejoin
		if isVoter && all.isLarge() {
			wait /= 4
		}
	}
}

// connectAhead dials what is missing, one stream at a time, while this node follows a leader. Any node may have to
// call any voter, and a voter may have to lead all.
func (s *raftStream) connectAhead(ctx context.Context, all servers) {
	isVoter := all.isVoter(s.cfg.Name)
	nodes := all.voters()
	if isVoter {
		nodes = all.names()
	}

	for _, node := range nodes {
		if leader, _ := s.raft.leader(); leader == "" || leader == s.cfg.Name {
			return
		}

		row, known := s.dir.get(node)
		if !known || !s.isAlive(row) || s.port.Connect(ctx, node, peer.Core) != nil || !isVoter {
			continue
		}
		if s.port.Connect(ctx, node, peer.Bulk) != nil || s.spares.has(node, row.Inc) {
			continue
		}
		if stream, err := s.dial(node, s.cfg.Timing.PeerTimeout); err == nil {
			s.spares.add(&s.wg, node, stream)
		}
	}
}
