package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"iter"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// The streams that this package has on the peer port, beside calls.
const (
	kindRaft  peer.Kind = 'r' // Raft's own transport
	kindState peer.Kind = 's' // the state, streamed to the dialler

	kindConsole peer.Kind = 'x' // the input and output of a command
	kindVolume  peer.Kind = 'v' // the files of volumes, to or from a backup
	kindPort    peer.Kind = 'p' // a connection to a container's undeclared port
)

// The methods of the peer port that this package answers itself.
const (
	methodPropose   = "raft.propose"
	methodReadIndex = "raft.readIndex"
	methodCommitted = "raft.committed"
	methodApplied   = "raft.applied"
	methodTerm      = "raft.term"
	methodStatus    = "raft.status"
	methodDigest    = "raft.digest"
	methodCompare   = "raft.compare"
	methodAdmit     = "raft.admit"
	methodLeave     = "raft.leave"
	methodDepart    = "raft.depart"
	methodRemove    = "raft.remove"
	methodRenew     = "raft.renew"
	methodReset     = "raft.reset"
	methodTransfer  = "raft.transfer"
	methodRemoved   = "raft.removed"
	methodReach     = "raft.reach"
	methodLagging   = "raft.lagging"
	methodBye       = "gossip.bye"
	methodPrepare   = "boot.prepare"
	methodBootstrap = "boot.found"
	methodGaveUp    = "boot.gaveup"
)

// peers is this node's end of the peer port.
type peers struct {
	*process
	raft raftView
	port *peer.Port
}

func newPeers(p *process, r raftView, identity *peer.Identity) *peers {
	return &peers{process: p, raft: r, port: peer.New(peer.Config{
		Name: p.cfg.Name, Members: addressBook{p.dir, r}, Network: p.cfg.Network, Identity: identity, Silence: p.cfg.Timing.PeerTimeout, Logger: p.log,
		Minors: peer.MinorsFunc(func(node string) bool { return r.servers().isPaced(node) }),
	})}
}

// Handle registers a method of the peer port.
func (p *peers) Handle(method string, h func(ctx context.Context, req []byte) ([]byte, error)) {
	p.port.Handle(method, h)
}

// Call sends a request to a node and returns its reply. The node may be this one.
func (p *peers) Call(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	return p.callOn(ctx, node, peer.Bulk, method, req)
}

// CallData is [Cluster.Call] on a stream of its own, for the traffic between stores.
func (p *peers) CallData(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	return p.callOn(ctx, node, peer.Data, method, req)
}

// CallFiles is [Cluster.Call] on a stream of its own, for the copying of large files.
func (p *peers) CallFiles(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	return p.callOn(ctx, node, peer.Files, method, req)
}

// Disconnected reports whether this node has lost all its connections for calls to another. It sends nothing.
func (p *peers) Disconnected(node string) bool { return p.port.Disconnected(node) }

// StreamEnded returns a channel that gets a token when a stream of calls to another node ends. It is for one receiver.
func (p *peers) StreamEnded() <-chan struct{} { return p.port.StreamEnded() }

// RefusesConnections dials a node, and reports whether no process listens on its port.
func (p *peers) RefusesConnections(ctx context.Context, node string) bool {
	_, err := p.probe(ctx, p.cfg.Timing.Redial, node)
	if errors.Is(err, syscall.ECONNRESET) { // a dying process may close its port last
		_, err = p.probe(ctx, p.cfg.Timing.Redial, node)
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// BrokenLinks returns the nodes that run, but that this one has not reached directly for a while. It sends nothing.
func (p *peers) BrokenLinks() []peer.BrokenLink { return p.port.BrokenLinks() }

// BlockedNodes returns the nodes of [Cluster.BrokenLinks] that [Cluster.Call] cannot reach at all. It sends nothing.
func (p *peers) BlockedNodes() []string { return p.port.BlockedNodes() }

// UnregisteredNodes returns the nodes that run a newer process than the state has registered. It sends nothing.
func (p *peers) UnregisteredNodes() (names []string) {
	for name, node := range p.replica.State().Nodes.All() {
		row, _ := p.dir.get(name)
		if row.Inc > node.Incarnation && row.status(name == p.cfg.Name, p.cfg.Timing.PeerTimeout) == StatusAlive {
			names = append(names, name)
		}
	}
	return names
}

// HeardWithin reports whether anything has come from a node lately, even a response that was too late for its call.
// A node always hears itself.
func (p *peers) HeardWithin(node string, d time.Duration) bool {
	row, _ := p.dir.get(node)
	return node == p.cfg.Name || time.Since(row.heard) < d
}

func (p *peers) callOn(ctx context.Context, node string, lane peer.Lane, method string, req []byte) ([]byte, error) {
	ctx, cancel := withDeadline(ctx, p.cfg.Timing.PeerTimeout)
	defer cancel()
	resp, err := p.port.Call(ctx, node, lane, method, req)
	switch {
	case err == nil || isTold(err):
		return resp, err
	case errors.Is(err, peer.ErrNotLeader):
		return nil, errLeaderless()
	}
	why := ErrNoAnswer
	if errors.Is(err, peer.ErrNotSent) {
		why = ErrNotSent
	}
	return nil, &callError{why, fsm.Errorf(fsm.Unavailable, "node", node, "did not respond to %s: %v", method, err).
		WithHint("see `paceline cluster status`")}
}

// Why a call has failed. After [ErrNotSent] the node cannot have got the request.
var (
	ErrNotSent  = peer.ErrNotSent
	ErrNoAnswer = errors.New("the node did not respond")
)

// callError pairs the message for the user (told) with a cause for programs (why), such as [ErrNotSent].
type callError struct{ why, told error }

// Error implements error.
func (e *callError) Error() string { return e.told.Error() }

// Unwrap lets callers find both.
func (e *callError) Unwrap() []error { return []error{e.why, e.told} }

// call implements [caller].
func (p *peers) call(ctx context.Context, limit time.Duration, node, method string, req []byte) ([]byte, error) {
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	return p.port.Call(ctx, node, peer.Core, method, req)
}

// probe implements [caller].
func (p *peers) probe(ctx context.Context, limit time.Duration, node string) (peer.Hello, error) {
	addr, known := addressBook{p.dir, p.raft}.Addr(node)
	if !known {
		return peer.Hello{}, peer.ErrNotSent
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return p.port.Probe(ctx, addr, node)
}

// hold keeps an idle stream to a node until the stream or ctx ends, and returns the incarnation
// of the process at the other end. The operating system ends it when that process dies.
func (p *peers) hold(ctx context.Context, node string) (inc uint64, err error) {
	s, err := p.port.Dial(ctx, node, peer.Idle)
	if err != nil {
		return 0, err
	}
	defer context.AfterFunc(ctx, s.Discard)()
	s.WaitEnd()
	return s.Peer.Inc, ctx.Err()
}

// fetchState reads and checks the state of a peer.
func (p *peers) fetchState(ctx context.Context, node string) (*fsm.State, error) {
	s, err := p.port.Dial(ctx, node, kindState)
	if err != nil {
		return nil, err
	}
	defer s.Discard()
	defer context.AfterFunc(ctx, s.Discard)()
	return fsm.ReadSnapshot(io.LimitReader(s.Moving(p.cfg.Timing.PeerTimeout), maxSnapshot))
}

// progress is a node's report on itself: its log, its term and the leader it
// knows.
type progress struct {
	Last     uint64 `json:"last"`
	Position uint64 `json:"position"`
	Term     uint64 `json:"term"`
	Leader   string `json:"leader,omitempty"`
	// LastTerm is the term of the last entry. WasLed says that the node had a leader within [runningFor]. Releases up to 0.5.0 send neither.
	LastTerm uint64 `json:"lastTerm,omitempty"`
	WasLed   bool   `json:"wasLed,omitempty"`
	// Clock is the machine's time in nanoseconds; nodes of the first release send
	// 0.
	Clock int64 `json:"clock,omitempty"`
	// Outside says that the node takes no part in Raft.
	Outside bool `json:"outside,omitempty"`
	// LacksLog says that the node is outside because its log is empty or unusable. Voters are those of its log, and are
	// sent only without a leader. Releases up to 0.6.0 send neither.
	LacksLog bool     `json:"lacksLog,omitempty"`
	Voters   []string `json:"voters,omitempty"`
	// Problem is why the node's own conditions make it an unhealthy voter. Releases up to 0.7.0 do not send it.
	Problem string `json:"problem,omitempty"`
	// IsAside says that the node has given way, because most voters cannot call it.
	IsAside bool `json:"isAside,omitempty"`
	// Unreachable says that the node named in the request cannot be dialled.
	Unreachable bool `json:"unreachable,omitempty"`
}

// serveStatus returns this node's progress. If the request names a node, it also
// reports whether that node can be reached from here.
func (p *peers) serveStatus(ctx context.Context, req rpc.Text) (progress, error) {
	mine := p.ownProgress()
	if p.cfg.Conditions != nil {
		mine.Problem = voterFacts{isAlive: true, conditions: p.cfg.Conditions()}.problem()
	}
	if _, known := p.dir.get(string(req)); known {
		_, err := p.probe(ctx, p.cfg.Timing.Redial, string(req))
		mine.Unreachable = err != nil && !errors.Is(err, peer.ErrSlow)
	}
	return mine, nil
}

func (p *peers) ownProgress() progress {
	leader, _ := p.raft.leader()
	s := p.raft.status()
	mine := progress{Last: s.last, Position: p.replica.ownPosition(), Term: s.term, Leader: leader, Outside: !p.self.role().hears()}
	mine.WasLed = time.Since(p.replica.asOf()) < runningFor
	mine.IsAside = s.isAside
	mine.LacksLog = p.self.role().lacksLog()
	if leader == "" { // only an election needs them
		mine.LastTerm = p.raft.lastEntry().term
		mine.Voters = p.raft.servers().voters()
	}
	if s.isWithdrawn() { // without a log, it is the last choice in a failover, also for earlier releases
		mine.Last, mine.Outside = 0, true
	}
	mine.Clock = p.replica.clock.wall().UnixNano()
	return mine
}

// ask implements [caller]. It also records the time of the node's clock.
func (p *peers) ask(ctx context.Context, limit time.Duration, node string) (its progress, err error) {
	its, err = callStatus.Ask(ctx, sendWithin(p, limit), node, "")
	if err != nil {
		return its, err
	}

	if its.Clock != 0 {
		p.replica.clock.heard(node, time.Unix(0, its.Clock))
	}
	return its, nil
}

// serveTerm is a voter's part of [process.confirmTerm].
func (p *peers) serveTerm(context.Context, []byte) ([]byte, error) {
	if !p.self.role().hears() || p.raft.status().isWithdrawn() {
		return nil, peer.ErrNotLeader // it has forgotten its term, or cannot store a newer one
	}
	return binary.AppendUvarint(nil, p.raft.status().term), nil
}

// Alive reports whether a node's process is alive, and whether the node is known at all.
// Gossip alone is not enough, because an attacker can replay old packets. So Alive dials a
// node that has been silent for a while, or since gossip has called it dead.
func (p *peers) Alive(node string) (alive, known bool) {
	row, known := p.dir.get(node)
	if !known || !p.raft.status().started {
		return false, known
	}
	if row.heard.After(row.since) && time.Since(row.heard) < p.cfg.Timing.Patience {
		return true, true
	}
	if p.raft.servers().isLarge() && node != p.cfg.Name { // gossip is slow there, and wrong under load
		return p.mayBeBusy(row) || p.runs(row.peerInfo, p.cfg.Timing.Lease), true
	}

	limit := p.cfg.Timing.Lease
	if row.gossip == StatusAlive {
		limit = p.cfg.Timing.PeerTimeout
	}
	return row.gossip == StatusAlive && time.Since(row.heard) < 5*limit || p.runs(row.peerInfo, limit), true
}

// mayBeBusy reports whether a node was heard not long ago, has not said goodbye, and has not lost its connections. A
// busy node fails gossip's probes and a quick handshake, and replacing its instances would make all others busier.
func (p *peers) mayBeBusy(row peerRow) bool {
	isRecent := time.Since(row.heard) < peer.MinorPatience*p.cfg.Timing.PeerTimeout
	return isRecent && row.gossip != StatusLeft && !p.port.Disconnected(row.Name)
}

// Answers reports whether a node's process can be reached from here now, whatever
// gossip says. Its time limit allows for a busy machine.
func (p *peers) Answers(node string) bool {
	if !p.raft.status().started {
		return false
	}
	// Not ask: the node may be this one, whose clock would then count twice.
	_, err := p.call(p.ctx, p.cfg.Timing.PeerTimeout/4, node, methodStatus, nil)
	return err == nil
}

// runs reports whether a process answers in time.
func (p *peers) runs(i peerInfo, limit time.Duration) bool {
	if i.Name == p.cfg.Name {
		return true
	}
	now, err := p.probe(p.ctx, limit, i.Name)
	return err == nil && now.Inc == i.Inc
}

// addressBook gives the peer port this node's address book.
type addressBook struct {
	dir  *directory
	raft raftView
}

// Hello implements [peer.Members]. It says up to which index the other node is known to have
// acknowledged all committed entries. On the leader, entries acknowledged in its own term count
// as soon as they are committed, because a leader never replaces them.
func (b addressBook) Hello(to string) peer.Hello {
	me := b.dir.me()
	row, _ := b.dir.get(to)
	if term := b.raft.leaderTerm(); term != 0 && row.acked.term == term {
		if s := b.raft.status(); s.term == term { // the commit index was read in that term
			row.held = max(row.held, min(row.acked.index, s.commit))
		}
	}
	return peer.Hello{Cluster: me.Cluster, From: me.Name, To: to, Inc: me.Inc, Held: row.held}
}

// Addr implements [peer.Members].
func (b addressBook) Addr(node string) (string, bool) {
	if addr, known := b.dir.addr(node); known {
		return addr, true
	}

	// Calls must reach every node that Raft reaches. The log may bring a new node seconds before gossip does,
	// and gossip finds nobody if an unsecured cluster restarts with outdated join addresses.
	addr := b.raft.servers().addr(node)
	return addr, addr != ""
}

// Heard implements [peer.Members].
func (b addressBook) Heard(node string) { b.dir.seen(node) }

// askAll asks all nodes at the same time and yields their answers as they arrive,
// until ctx ends.
func askAll[T any](ctx context.Context, g *async.Group, nodes []string, ask func(node string) T) iter.Seq[T] {
	return func(yield func(T) bool) {
		answers, asked := make(chan T, len(nodes)), 0
		for _, node := range nodes {
			if g.Go(func() { answers <- ask(node) }) {
				asked++
			}
		}
		for range asked {
			select {
			case a := <-answers:
				if !yield(a) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}

// without returns the names except the given ones.
func without(names []string, but ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(n string) bool { return slices.Contains(but, n) })
}

// sample returns at most n of some names, chosen at random.
func sample(names []string, n int) []string {
	names = slices.Clone(names)
	rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names[:min(n, len(names))]
}

// closeQuietly closes c and ignores the error.
func closeQuietly(c io.Closer) {
	_ = c.Close() // nothing can be done about a close that fails here
}
