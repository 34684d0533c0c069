package cluster

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/internal/async"
)

// raftStream is the stream layer of Raft's transport. Its streams run over the
// peer port.
type raftStream struct {
	port *peer.Port
	dir  *directory
	// configured returns a node's address from Raft's configuration, or "".
	configured func(name string) string
	hears      func(peer.Hello) bool
	accept     chan net.Conn
	done       chan struct{}
	once       sync.Once
}

// newRaftStream returns a stream layer that refuses all streams with nodes for
// which hears is false. Even a heartbeat would make the sender count this node.
func newRaftStream(port *peer.Port, dir *directory, configured func(name string) string, hears func(peer.Hello) bool) *raftStream {
	s := &raftStream{port: port, dir: dir, configured: configured, hears: hears, accept: make(chan net.Conn), done: make(chan struct{})}
	port.HandleStream(kindRaft, func(stream *peer.Stream) {
		if !hears(stream.Peer) {
			stream.Discard()
			return
		}
		select {
		case s.accept <- stream:
		case <-s.done:
			stream.Discard()
		case <-port.Closed():
			stream.Discard()
		}
	})
	return s
}

// Accept implements [net.Listener].
func (s *raftStream) Accept() (net.Conn, error) {
	select {
	case c := <-s.accept:
		return c, nil
	case <-s.done:
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener].
func (s *raftStream) Close() error {
	s.once.Do(func() { close(s.done) })
	return nil
}

// Addr implements [net.Listener]. It returns the address that other nodes dial.
func (s *raftStream) Addr() net.Addr { return stringAddr(s.dir.me().Peer) }

// Dial implements [raft.StreamLayer]. It takes a node's name (see [raftAddress]).
// The handshake makes sure that the process at the address is that node.
func (s *raftStream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	name, named := strings.CutPrefix(string(to), addressMark)
	if !named || name == "" {
		return nil, peer.ErrNotSent
	}
	at, known := s.dir.addr(name)
	if !known {
		at = s.configured(name)
	}
	if at == "" {
		return nil, peer.ErrNotSent
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	stream, err := s.port.DialAddr(ctx, at, name, kindRaft)
	if err != nil {
		return nil, err
	}
	if !s.hears(stream.Peer) {
		stream.Discard()
		return nil, peer.ErrNotSent
	}
	return stream, nil
}

// raftTransport is Raft's network transport. In addition, this node can send
// messages to its own Raft.
type raftTransport struct {
	*raft.NetworkTransport
	dir   *directory // is told what others have acknowledged
	inbox chan raft.RPC
	done  chan struct{}
	wg    sync.WaitGroup
	// handlers runs Raft's handler of heartbeats. Raft's shutdown does not wait for it, and it
	// panics if it saves a new term after the store has closed.
	handlers async.Group
	// mute makes every append and heartbeat fail, so that followers do not take a
	// stuck leader for a healthy one.
	mute atomic.Bool
	gate gate
	// leads reports whether this node leads, and votes whether it may take part
	// in elections. Both are set before Raft starts.
	leads, votes func() bool
	// isNewcomer reports whether a node may have become a voter by an entry that this
	// node does not have yet.
	isNewcomer func(name string) bool
	// candidate is the last request for a pre-vote that this node has got.
	candidate atomic.Pointer[raft.RequestPreVoteRequest]
	// term returns this node's term.
	term func() uint64
	// heard is called with a leader's term and commit index.
	heard      func(term, commit uint64)
	heartbeats prometheus.Observer
	// silence measures late heartbeats.
	silence silence
	// refused counts the appends that this node has refused. installing says that
	// it is receiving a snapshot.
	refused    atomic.Int64
	installing atomic.Bool
}

// newRaftTransport returns a transport over the given stream layer.
func newRaftTransport(stream *raftStream, log *raftLogger, timeout time.Duration) *raftTransport {
	t := &raftTransport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			ServerAddressProvider: stream.dir, Stream: stream, Logger: log, Timeout: timeout,
			MaxPool: 3, MsgpackUseNewTimeFormat: true,
		}),
		dir:   stream.dir,
		inbox: make(chan raft.RPC),
		done:  make(chan struct{}),
	}
	t.wg.Go(func() {
		for {
			select {
			case rpc := <-t.NetworkTransport.Consumer():
				if t.refuses(rpc) || !t.votes() && abstain(rpc) {
					continue
				}
				if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
					t.heard(req.Term, req.LeaderCommitIndex)
				}
				rpc = t.observe(rpc)
				rpc.Command = hearNewcomer(rpc.Command, t.dir.self, t.isNewcomer)
				select {
				case t.inbox <- rpc:
				case <-t.done:
					return
				}
			case <-t.done:
				return
			}
		}
	})
	return t
}

// errTerm is the answer to a message with an impossible term. Terms only grow, so
// one message with the highest possible term would end the cluster for good.
var errTerm = errors.New("the message's term is too far ahead to be real")

// refuses reports whether a message has a term that is too far ahead to be real. If
// so, it answers with an error.
func (t *raftTransport) refuses(rpc raft.RPC) bool {
	var term uint64
	switch m := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		term = m.Term
	case *raft.RequestVoteRequest:
		term = m.Term
	case *raft.RequestPreVoteRequest:
		term = m.Term
	case *raft.InstallSnapshotRequest:
		term = m.Term
	}
	if t.believes(term) {
		return false
	}
	rpc.Respond(nil, errTerm)
	return true
}

// believes reports whether a term is possible.
func (t *raftTransport) believes(term uint64) bool {
	now := t.term()
	return term <= now || term-now <= maxTermJump
}

// SetHeartbeatHandler implements [raft.Transport]. Heartbeats bypass the Consumer
// and Raft's main loop, which may be waiting for the disk.
func (t *raftTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if t.refuses(rpc) {
			return
		}
		if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
			t.silence.note(string(req.ID), req.Term, time.Now())
		}
		if !t.handlers.Go(func() { handle(rpc) }) {
			rpc.Respond(nil, raft.ErrTransportShutdown)
		}
	})
}

// Consumer implements [raft.Transport].
func (t *raftTransport) Consumer() <-chan raft.RPC { return t.inbox }

// Close implements [raft.WithClose].
func (t *raftTransport) Close() error {
	select {
	case <-t.done:
		return nil
	default:
		close(t.done)
	}
	err := t.NetworkTransport.Close()
	t.handlers.Wait()
	t.wg.Wait()
	return err
}

// AppendEntries implements [raft.Transport].
func (t *raftTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if t.mute.Load() {
		return errMuted
	}
	heartbeat := isHeartbeat(req)
	if !heartbeat {
		if err := t.gate.pass(id, t.done, t.leads); err != nil {
			return err
		}
	}
	sent := time.Now()
	err := t.NetworkTransport.AppendEntries(id, to, req, resp)
	if heartbeat && err == nil {
		t.heartbeats.Observe(time.Since(sent).Seconds())
	}
	t.gate.note(id, heartbeat, err)
	if err == nil && !heartbeat {
		t.acknowledged(id, req, resp)
	}
	return err
}

// acknowledged records which entries a follower has, from its answer to an
// append.
func (t *raftTransport) acknowledged(id raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	if resp.Success {
		t.dir.acknowledged(string(id), req.Term, req.PrevLogEntry+uint64(len(req.Entries)), req.LeaderCommitIndex)
	}
}

// observe records which entries the leader or a candidate has, and how this node
// answers the leader.
func (t *raftTransport) observe(rpc raft.RPC) raft.RPC {
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		t.dir.holds(string(req.ID), req.LeaderCommitIndex)
	case *raft.InstallSnapshotRequest:
		t.installing.Store(true)
	case *raft.RequestPreVoteRequest:
		t.candidate.Store(req)
		return rpc
	default:
		return rpc
	}
	answer, to := make(chan raft.RPCResponse, 1), rpc.RespChan
	rpc.RespChan = answer
	t.wg.Go(func() {
		select {
		case r := <-answer:
			switch resp := r.Response.(type) {
			case *raft.AppendEntriesResponse:
				if !resp.Success {
					t.refused.Add(1)
				}
			case *raft.InstallSnapshotResponse:
				t.installing.Store(false)
			}
			to <- r // has room for it
		case <-t.done:
		}
	})
	return rpc
}

// hearNewcomer returns a request for a vote as Raft has to see it. hashicorp/raft
// refuses candidates that its own log does not know as voters. Raft's rules do not:
// when the leader dies just after it has added a voter, the newcomer may be the only
// one who can win, and it needs the vote of a node that has not heard of it.
func hearNewcomer(command any, self string, isNewcomer func(name string) bool) any {
	switch req := command.(type) {
	case *raft.RequestVoteRequest:
		if isNewcomer(string(req.ID)) {
			known := *req
			known.ID = nil // as from versions without one, which are not checked
			return &known
		}
	case *raft.RequestPreVoteRequest:
		if isNewcomer(string(req.ID)) {
			known := *req
			known.ID = []byte(self)
			return &known
		}
	}
	return command
}

// errAbstains is the answer of a node that must not vote yet.
var errAbstains = errors.New("the node has lost its log and does not vote before it has caught up")

// abstain refuses a message of an election in Raft's place. It reports false for
// any other message.
func abstain(rpc raft.RPC) bool {
	switch rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		rpc.Respond(&raft.RequestVoteResponse{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}, nil)
	case *raft.RequestPreVoteRequest:
		rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}, nil)
	case *raft.TimeoutNowRequest:
		rpc.Respond(&raft.TimeoutNowResponse{}, errAbstains)
	default:
		return false
	}
	return true
}

// RequestVote implements [raft.Transport].
func (t *raftTransport) RequestVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if !t.votes() {
		return errAbstains
	}
	err := t.NetworkTransport.RequestVote(id, to, req, resp)
	if err == nil && !t.believes(resp.Term) {
		return errTerm
	}
	return err
}

// RequestPreVote implements [raft.WithPreVote].
func (t *raftTransport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if !t.votes() {
		return errAbstains
	}
	err := t.NetworkTransport.RequestPreVote(id, to, req, resp)
	if err == nil && !t.believes(resp.Term) {
		return errTerm
	}
	return err
}

// inject sends a message to this node's own Raft and returns its answer.
func (t *raftTransport) inject(ctx context.Context, cmd any) (raft.RPCResponse, error) {
	reply := make(chan raft.RPCResponse, 1)
	select {
	case t.inbox <- raft.RPC{Command: cmd, RespChan: reply}:
	case <-ctx.Done():
		return raft.RPCResponse{}, ctx.Err()
	case <-t.done:
		return raft.RPCResponse{}, net.ErrClosed
	}
	select {
	case r := <-reply:
		return r, r.Error
	case <-ctx.Done():
		return raft.RPCResponse{}, ctx.Err()
	case <-t.done:
		return raft.RPCResponse{}, net.ErrClosed
	}
}

// header returns the header of a Raft message from the named node.
func header(name string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(name), Addr: []byte(raftAddress(name))}
}

// runNow makes this node a candidate at once, like the target of a leadership
// transfer. Votes, terms and log checks are as in any election.
func (t *raftTransport) runNow(ctx context.Context, me string) error {
	if !t.votes() {
		return errAbstains
	}
	_, err := t.inject(ctx, &raft.TimeoutNowRequest{RPCHeader: header(me)})
	return err
}

// commitNotice tells this node's Raft that the entry at index, of the leader's
// own term, is committed. The leader would send the same message itself a little
// later.
func (t *raftTransport) commitNotice(ctx context.Context, leader string, term, index uint64) error {
	_, err := t.inject(ctx, &raft.AppendEntriesRequest{
		RPCHeader: header(leader), Term: term,
		PrevLogEntry: index, PrevLogTerm: term, LeaderCommitIndex: index,
	})
	return err
}
