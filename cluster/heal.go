package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// healWait is the average time between two attempts to heal.
const healWait = 200 * time.Millisecond

// errDiverged is the reason to stop when this node's state differs from the
// majority's.
var errDiverged = errors.New("the state differs from the majority's at the same index")

// raftMender is Raft as the healer needs it.
type raftMender interface {
	raftView
	resign(ctx context.Context)
	shortenLog(index uint64)
}

// stateSource reaches other nodes, and copies their states.
type stateSource interface {
	caller
	fetchState(ctx context.Context, node string) (*fsm.State, error)
}

// healer keeps this node's replica equal to the others. It owns the applier, compares digests,
// and replaces a state that is damaged.
type healer struct {
	*process
	raft    raftMender
	peers   stateSource
	applier *applier
}

func newHealer(p *process, r raftMender, peers stateSource, s settler) *healer {
	h := &healer{process: p, raft: r, peers: peers}
	h.applier = &applier{replica: p.replica, trail: p.cfg.Trail, settler: s, observer: h}
	return h
}

// watchDigests regularly compares this node's state with those of other nodes at
// the same index. Replicas that applied the same log are equal. A node that
// differs has read damaged memory or disk, and must not answer.
func (h *healer) watchDigests(ctx context.Context) {
	for async.Sleep(ctx, h.digestPause()) {
		if h.isComparable() {
			h.compareDigests(ctx)
		}
	}
}

// isComparable reports whether this node takes part in comparisons of digests. Until a leader has confirmed its state, that
// may be of another history. Two losers of a fork would outvote the winner, whose state would be replaced without being saved.
func (h *healer) isComparable() bool { return h.replica.Halted() == nil && h.self.role().isConfirmed() }

// digestPause returns the time until the next comparison.
func (h *healer) digestPause() time.Duration {
	mean := h.cfg.Timing.Digest
	if h.raft.servers().isLarge() {
		mean *= largeDigestSlowdown
	}
	return async.Jitter(mean)
}

// compareDigests compares this node's state with that of the other nodes at the same
// index. If most of them agree on another one, this node's state is replaced.
func (h *healer) compareDigests(ctx context.Context) {
	s := h.replica.State()
	// The others get a moment to reach the index as well.
	if s.Index() == 0 || !async.Sleep(ctx, h.cfg.Timing.Heartbeat/2) {
		return
	}
	mine := s.Digest()
	voices := map[uint64][]string{mine: {h.cfg.Name}}
	heard := 1
	peers := h.digestPeers()
	for v := range askAll(ctx, &h.wg, peers, func(node string) voice { return h.askDigest(ctx, node, s.Index()) }) {
		if v.known {
			voices[v.digest] = append(voices[v.digest], v.node)
			heard++
		}
	}
	if len(voices) == 1 {
		if len(peers) > 0 && heard == 1+len(peers) {
			h.met.matches.Inc()
		}
		h.setAlarm("")
		return
	}
	h.met.mismatches.Inc()
	h.judge(s.Index(), mine, voices)
}

// judge starts healing if the majority has another digest than this node, and otherwise sets
// the alarm. voices lists the nodes by digest.
func (h *healer) judge(index, mine uint64, voices map[uint64][]string) {
	digest, isDecided := majorityDigest(voices, h.raft.servers().voters())
	switch {
	case !isDecided:
		h.setAlarm("node states have diverged, and there is no majority to decide which is correct")
	case digest != mine:
		names := voices[digest]
		h.log.Error("this node's state has diverged from the majority's; it stops serving until it has resynced", "index", index, "majority", strings.Join(names, ","))
		h.applier.diverged(names)
	default:
		var wrong []string
		for d, names := range voices {
			if d != mine {
				wrong = append(wrong, names...)
			}
		}
		h.setAlarm("the state of node " + strings.Join(wrong, ", ") + " differs from the majority's")
	}
}

// majorityDigest returns the digest that counts as correct, if there is one. The voters decide, because each committed
// entry is on a majority of them. Non-voters only break a tie, and no node decides alone.
func majorityDigest(voices map[uint64][]string, voters []string) (digest uint64, isDecided bool) {
	votes := map[uint64]int{}
	heard, heardVoters := 0, 0
	for digest, names := range voices {
		for _, name := range names {
			heard++
			if slices.Contains(voters, name) {
				votes[digest]++
				heardVoters++
			}
		}
	}

	for digest, names := range voices {
		switch {
		case len(names) < 2:
		case 2*votes[digest] > len(voters):
			return digest, true
		case heardVoters >= 3 && 2*votes[digest] > heardVoters:
			return digest, true
		case 2*votes[digest] == len(voters) && 2*len(names) > heard:
			return digest, true
		}
	}
	return 0, false
}

// voice is one node's digest at the index of the comparison.
type voice struct {
	node   string
	digest uint64
	known  bool
}

// askDigest returns a node's digest at an index.
func (h *healer) askDigest(ctx context.Context, node string, index uint64) voice {
	resp, err := h.peers.call(ctx, h.cfg.Timing.PeerTimeout, node, methodDigest, binary.AppendUvarint(nil, index))
	if err != nil || len(resp) != 8 {
		return voice{}
	}
	h.dir.holds(node, index)
	return voice{node, binary.BigEndian.Uint64(resp), true}
}

// digestPeers returns the nodes to compare with: all live voters and then some other live members, each in random order.
func (h *healer) digestPeers() []string {
	servers := h.raft.servers()
	names := servers.names()
	rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })

	var voters, others []string
	for _, name := range names {
		row, known := h.dir.get(name)
		switch {
		case !known || !h.isAlive(row):
		case servers.isVoter(name):
			voters = append(voters, name)
		default:
			others = append(others, name)
		}
	}
	return slices.Concat(voters, others)[:max(len(voters), min(len(voters)+len(others), maxDigestPeers))]
}

// serveDigest returns this node's digest at an index, or nothing. The call also shows that its sender reaches this node.
func (h *healer) serveDigest(ctx context.Context, req []byte) ([]byte, error) {
	h.dir.called(peer.CallerFrom(ctx).From, routineCall{overdueAt: time.Now().Add(2 * h.cfg.Timing.Digest), streamEnded: ctx.Done()})

	index, n := binary.Uvarint(req)
	if n <= 0 {
		return nil, errMalformed
	}
	digest, known := h.replica.machine.DigestAt(index)
	if !known || !h.isComparable() || index > h.raft.status().last { // a healed state may be ahead of the log
		return nil, nil
	}
	return binary.BigEndian.AppendUint64(nil, digest), nil
}

// setAlarm sets the alarm that the status shows, "" for none, and logs a new one.
func (h *healer) setAlarm(text string) {
	if h.replica.alarm.Swap(text) != text && text != "" {
		h.log.Error("digest alarm: " + text)
	}
}

// halted implements [applyObserver]. It hands leadership over and starts healing.
func (h *healer) halted(why stopReason) {
	h.log.Error("this node has stopped applying the log", "error", why.err, "heals", why.heals)
	h.wg.Go(func() {
		h.raft.resign(h.ctx)
		for why.heals && h.replica.Halted() != nil {
			if h.heal(h.ctx, why.majority) || !async.Sleep(h.ctx, async.Jitter(healWait)) {
				return
			}
		}
	})
}

// heal replaces this node's state with the first peer's state that is new enough, and reports
// whether it found one. It asks only the trusted nodes, unless that list is empty.
func (h *healer) heal(ctx context.Context, trusted []string) bool {
	for _, name := range h.digestPeers() {
		if len(trusted) > 0 && !slices.Contains(trusted, name) {
			continue
		}
		s, err := h.peers.fetchState(ctx, name)
		if err != nil {
			h.log.Warn("cannot fetch state from peer", "peer", name, "error", err)
		} else if h.mayReplace(s) && h.applier.heal(s) {
			h.met.heals.Inc()
			h.setAlarm("")
			h.log.Info("resynced state from peer", "from", name, "index", s.Index())
			h.raft.shortenLog(s.Index()) // the damaged part of the log must not be read again at the next start
			return true
		}
	}
	return false
}

// mayReplace reports whether this node's state may be given up for another.
func (h *healer) mayReplace(other *fsm.State) bool {
	why := h.replica.stop.Load()
	hasDiverged := why != nil && errors.Is(why.err, errDiverged)
	return !hasDiverged || h.saveUnproven(other) == nil
}

// installing implements [applyObserver]. A snapshot in which a revoked token works again may be of another history.
func (h *healer) installing(s *fsm.State) error {
	if len(Loss{State: h.replica.State(), Current: s}.RevivedTokens()) == 0 {
		return nil
	}
	return h.saveUnproven(s)
}

// restored implements [applyObserver].
func (h *healer) restored(index uint64) {
	h.log.Warn("replaced the state with a restored snapshot", "index", index)
	h.raft.shortenLog(index)
}

// serveState sends this node's state to a peer.
func (h *healer) serveState(s *peer.Stream) {
	defer s.Discard()
	if h.replica.Halted() != nil {
		return
	}
	if err := h.replica.State().WriteSnapshot(s.Moving(h.cfg.Timing.PeerTimeout)); err != nil {
		h.log.Warn("cannot send state to peer", "peer", s.Peer.From, "error", err)
	}
}
