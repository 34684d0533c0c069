package cluster

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cluster/safeguard"
)

// raftStream is the stream layer of Raft's transport. Its streams run over the
// peer port.
type raftStream struct {
	*process
	raft   raftView
	port   *peer.Port
	accept chan net.Conn
	done   chan struct{}
	once   sync.Once
	spares spares
}

func newRaftStream(p *process, r raftView, port *peer.Port) *raftStream {
	s := &raftStream{process: p, raft: r, port: port, accept: make(chan net.Conn), done: make(chan struct{})}
	port.HandleStream(kindRaft, func(stream *peer.Stream) {
		if !s.hears(stream.Peer) {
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

// hears reports whether this node exchanges Raft messages with a peer. Even a heartbeat would
// make the sender count this node. A peer may remember acknowledgements that are missing in
// this node's log. The log is then an old copy, so the node restarts and stays outside.
func (s *raftStream) hears(other peer.Hello) bool {
	now := s.raft.status()
	if !s.self.role().hears() || now.isWithdrawn() {
		return false
	}
	if !now.started || other.Held <= max(now.last, s.self.identity().Since) {
		return true
	}
	if s.self.on(distrusted) {
		s.log.Error("this node's log lacks entries that it had acknowledged", "peer", other.From, "index", now.last, "remembered", other.Held)
		s.wg.Go(func() {
			if err := s.reportOldLog(now.last); err != nil {
				s.fail(err)
				return
			}
			s.distrustLog(now.last, other.Held)
		})
	}
	return false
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

	isPaced := func() bool { return s.raft.servers().isPaced(name) }
	if isPaced() {
		timeout *= peer.MinorPatience
	}

	row, _ := s.dir.get(name)
	stream := s.spares.take(name, row.Inc)
	if stream == nil {
		var err error
		if stream, err = s.dial(name, timeout); err != nil {
			return nil, err
		}
	}
	return &raftConn{Conn: stream, isPaced: isPaced}, nil
}

// dial opens a new stream to a node.
func (s *raftStream) dial(name string, timeout time.Duration) (*peer.Stream, error) {
	if s.raft.status().isWithdrawn() {
		return nil, peer.ErrNotSent
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	stream, err := s.port.Dial(ctx, name, kindRaft)
	if err != nil {
		return nil, err
	}
	if !s.hears(stream.Peer) {
		stream.Discard()
		return nil, peer.ErrNotSent
	}
	return stream, nil
}

// raftConn is a stream that Raft has dialled. It gives a non-voter of a large cluster more time to respond: Raft
// closes a stream after a timeout, and a handshake is the last thing that a busy node needs.
type raftConn struct {
	net.Conn
	isPaced func() bool
}

func (c *raftConn) extend(deadline time.Time) time.Time {
	if deadline.IsZero() || !c.isPaced() {
		return deadline
	}
	return time.Now().Add(peer.MinorPatience * time.Until(deadline))
}

// SetDeadline implements [net.Conn].
func (c *raftConn) SetDeadline(t time.Time) error { return c.Conn.SetDeadline(c.extend(t)) }

// SetReadDeadline implements [net.Conn].
func (c *raftConn) SetReadDeadline(t time.Time) error { return c.Conn.SetReadDeadline(c.extend(t)) }

// SetWriteDeadline implements [net.Conn].
func (c *raftConn) SetWriteDeadline(t time.Time) error { return c.Conn.SetWriteDeadline(c.extend(t)) }

// raftTransport is Raft's network transport. In addition, this node can send
// messages to its own Raft.
type raftTransport struct {
	*raft.NetworkTransport
	node  *process
	raft  raftView
	inbox chan raft.RPC
	done  chan struct{}
	wg    sync.WaitGroup
	// beat is a heartbeat that was answered already, on its way to the inbox.
	beat  chan raft.RPC
	gate  gate
	pacer *pacer
	forks *forkGuard
	// candidate is the last request for a pre-vote that this node has got.
	candidate atomic.Pointer[raft.RequestPreVoteRequest]
	coldStart coldStart
	// silence measures late heartbeats.
	silence silence
	// dropouts measures the silences of followers.
	dropouts dropouts
	// refused counts the appends that this node has refused. installing says that
	// it is receiving a snapshot.
	refused    atomic.Int64
	installing atomic.Bool
}

// newRaftTransport returns a transport over the given stream layer.
func newRaftTransport(p *process, r raftView, stream *raftStream, pacer *pacer, forks *forkGuard) *raftTransport {
	t := &raftTransport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			ServerAddressProvider: p.dir, Stream: stream, Logger: &raftLogger{log: p.log}, Timeout: p.cfg.Timing.PeerTimeout,
			MaxPool: maxIdleStreams, MsgpackUseNewTimeFormat: true,
		}),
		node: p, raft: r, pacer: pacer, forks: forks, inbox: make(chan raft.RPC), beat: make(chan raft.RPC, 1), done: make(chan struct{}),
	}
	t.wg.Go(func() {
		for {
			select {
			case rpc := <-t.NetworkTransport.Consumer():
				mayVote := t.node.self.role().votes() && t.allowsVote(rpc.Command)
				if t.refuses(rpc) || (!mayVote && abstain(rpc)) {
					continue
				}
				t.guard(rpc, t.receive)
			case rpc := <-t.beat:
				t.deliver(rpc)
			case <-t.done:
				return
			}
		}
	})
	return t
}

// guard passes a message on, at once or after the [forkGuard] has cleared it. Its stream waits for the response, so a
// leader's messages stay in order.
func (t *raftTransport) guard(rpc raft.RPC, pass func(raft.RPC)) {
	if t.forks.passes(rpc.Command) {
		pass(rpc)
		return
	}

	isStarted := t.node.wg.Go(func() {
		if err := t.forks.clear(t.node.ctx, rpc.Command); err != nil {
			refuse(rpc, err)
		} else {
			pass(rpc)
		}
	})
	if !isStarted {
		refuse(rpc, errNotInRaft)
	}
}

// refuse responds with an error in Raft's place. It reads a snapshot to its end, which would otherwise pass for the next message.
func refuse(rpc raft.RPC, err error) {
	if rpc.Reader != nil {
		_, _ = io.Copy(io.Discard, rpc.Reader) // a broken stream ends by itself
	}
	rpc.Respond(nil, err)
}

// receive gives another node's message to Raft, as Raft has to see it.
func (t *raftTransport) receive(rpc raft.RPC) {
	logs := t.forks.files.logs
	if req, is := rpc.Command.(*raft.InstallSnapshotRequest); is && req.Term >= t.raft.status().term && logs.holdsSnapshot(req) {
		t.acknowledgeSnapshot(rpc, req.Term)
		return
	}

	rpc = t.observe(rpc)
	rpc.Command = hearNewcomer(rpc.Command, t.node.cfg.Name, t.isNewcomer)
	if !t.node.cfg.Omit.Has(safeguard.BoundCommit) {
		rpc.Command = boundCommit(rpc.Command) // after observe, which learns from the true index how far behind this node is
	}
	rpc.Command = logs.followSnapshot(rpc.Command, t.node.replica.ownPosition()) // last, because it removes the previous entry
	t.deliver(rpc)
}

// acknowledgeSnapshot tells a leader, in Raft's place, that this node has what its snapshot holds.
func (t *raftTransport) acknowledgeSnapshot(rpc raft.RPC, term uint64) {
	_, err := io.Copy(io.Discard, rpc.Reader)
	rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: header(t.node.cfg.Name), Term: term, Success: err == nil}, err)
}

// deliver gives a message to Raft's main loop, unless the transport closes first.
func (t *raftTransport) deliver(rpc raft.RPC) {
	select {
	case t.inbox <- rpc:
	case <-t.done:
	}
}

// errTerm is the answer to a message with an impossible term. Terms only grow, so
// one message with the highest possible term would end the cluster for good.
var errTerm = errors.New("the message's term is implausibly far ahead")

// refuses reports whether this node has withdrawn, or a message has a term that is too far ahead to be real. If
// so, it answers with an error.
func (t *raftTransport) refuses(rpc raft.RPC) bool {
	if t.raft.status().isWithdrawn() {
		rpc.Respond(nil, errNotInRaft)
		return true
	}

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
	now := t.raft.status().term
	return term <= now || term-now <= maxTermJump
}

// SetHeartbeatHandler implements [raft.Transport]. It does not use Raft's handler, which runs beside
// the main loop: while that loop writes down a newer term, the handler can put an older one in its place.
func (t *raftTransport) SetHeartbeatHandler(func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(t.onHeartbeat)
}

// onHeartbeat gives a heartbeat to Raft's main loop. One of the present term is answered at once,
// because that loop may be waiting for the disk. The answer only keeps the leader in office.
func (t *raftTransport) onHeartbeat(rpc raft.RPC) {
	if t.refuses(rpc) {
		return
	}
	req := rpc.Command.(*raft.AppendEntriesRequest)
	now := t.raft.status()
	switch {
	case t.raft.servers().isPaced(t.node.cfg.Name):
		t.silence.skip()
	case req.Term < now.term:
		t.silence.noteDeposed(string(req.ID), req.Term, time.Now(), t.node.cfg.Timing.Patience)
	default:
		t.silence.note(string(req.ID), req.Term, time.Now())
	}
	if req.Term != now.term {
		t.guard(rpc, t.deliver)
		return
	}
	rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header(t.node.cfg.Name), Term: now.term, LastLog: now.last, Success: true}, nil)
	if leader, _ := senderOf(req); !t.forks.trusts(leader) {
		t.forks.clearSoon(leader)
		if t.node.replica.Halted() == nil { // with a leader, it would serve strong reads
			return
		}
	}
	select {
	case t.beat <- raft.RPC{Command: req, RespChan: make(chan raft.RPCResponse, 1)}:
	default: // the one that waits says the same
	}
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
	t.wg.Wait()
	return err
}

// AppendEntries implements [raft.Transport].
func (t *raftTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	heartbeat := isHeartbeat(req)
	if heartbeat && !t.gate.isShut(id) {
		t.pacer.holdHeartbeat(string(id))
	}
	if now := t.raft.status(); now.stalled || now.isAside || now.isWithdrawn() { // followers must not take such a leader for a healthy one
		return errStalled
	}
	if !heartbeat {
		if err := t.gate.pass(id, t.done, t.raft); err != nil {
			return err
		}
	}
	if err := t.checkTerm(req.Term); err != nil {
		return err
	}
	sent := time.Now()
	err := t.NetworkTransport.AppendEntries(id, to, req, resp)
	if heartbeat && err == nil {
		t.node.met.heartbeats.Observe(time.Since(sent).Seconds())
		t.node.dir.seen(string(id))
		t.noteResponse(string(id), req.Term)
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
		t.node.dir.acknowledged(string(id), req.Term, req.PrevLogEntry+uint64(len(req.Entries)), req.LeaderCommitIndex)
	}
}

// observe records which entries the leader or a candidate has, and how this node
// answers the leader.
func (t *raftTransport) observe(rpc raft.RPC) raft.RPC {
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		t.node.dir.holds(string(req.ID), req.LeaderCommitIndex)
		if req.Term >= t.raft.status().term { // a former leader does not know the newest entries
			t.node.replica.heard(notice{term: req.Term, index: req.LeaderCommitIndex})
		}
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
	t.node.wg.Go(func() {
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

// isNewcomer reports whether a node has no vote in this node's Raft configuration,
// and was not removed from it. This node may have missed its joining, or only its promotion.
func (t *raftTransport) isNewcomer(name string) bool {
	row, _ := t.node.dir.get(name)
	return t.raft.status().started && !t.raft.servers().isVoter(name) && !t.node.wasRemoved(name, row.Inc)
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
var errAbstains = errors.New("the node has lost its log and cannot vote until it has caught up")

// abstain refuses a message of an election in Raft's place. It reports false for
// any other message.
func abstain(rpc raft.RPC) bool {
	switch rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		rpc.Respond(&raft.RequestVoteResponse{ProtocolVersion: raft.ProtocolVersionMax}, nil)
	case *raft.RequestPreVoteRequest:
		rpc.Respond(&raft.RequestPreVoteResponse{ProtocolVersion: raft.ProtocolVersionMax}, nil)
	case *raft.TimeoutNowRequest:
		rpc.Respond(&raft.TimeoutNowResponse{}, errAbstains)
	default:
		return false
	}
	return true
}

// inject sends a message to this node's own Raft and returns its answer.
func (t *raftTransport) inject(ctx context.Context, cmd any) (raft.RPCResponse, error) {
	if t.raft.status().isWithdrawn() {
		return raft.RPCResponse{}, errNotInRaft
	}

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

// campaign tells this node's own Raft to run for leader, unless a message that waits for it has a newer term.
func (t *raftTransport) campaign(ctx context.Context) error {
	term, self := t.raft.status().term, header(t.node.cfg.Name)
	_, err := t.inject(ctx, &raft.AppendEntriesRequest{RPCHeader: self}) // too old to have an effect; it only waits its turn
	if err == nil && t.raft.status().term == term {
		_, err = t.inject(ctx, &raft.TimeoutNowRequest{RPCHeader: self})
	}
	return err
}

// header returns the header of a Raft message from the named node.
func header(name string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(name), Addr: []byte(raftAddress(name))}
}
