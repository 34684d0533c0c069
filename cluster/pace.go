package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// hashicorp/raft sends each follower a heartbeat and an empty append about 30 times a second. In a large cluster
// that is most of what idle nodes do, so the leader holds back messages that say nothing new:
//
//	an empty append that repeats the last one ──► waits for one pace, or is dropped when an entry comes
//	a heartbeat to a non-voter                ──► waits for four paces, or until the node is to be promoted
//
// Entries, new commit indexes and the heartbeats of voters never wait. See ADR 57.

// isLarge reports whether a cluster has so many nodes that its leader paces idle messages.
func (s servers) isLarge() bool { return len(s) > maxSmallCluster }

// isPaced reports whether a node's heartbeats may be held back.
func (s servers) isPaced(name string) bool { return s.isLarge() && !s.isVoter(name) }

// pace returns the time between two appends that say nothing new. Five of them fit into a non-voter's patience.
func (t Timing) pace() time.Duration { return min(t.Heartbeat, t.Patience/5) }

// pacer is the leader's side of the pacing.
type pacer struct {
	node *process
	raft raftView
	// arrived is [consensus.arrived].
	arrived func() (uint64, <-chan struct{})

	// promoting has the names of the nodes that are being made voters, and promotions fires when one is added.
	promoting  sync.Map
	promotions async.Signal
}

// isOn reports whether messages are paced. Non-voters of earlier releases would take a paced leader for lost.
func (p *pacer) isOn() bool {
	return p.raft.servers().isLarge() && p.node.replica.State().Level() >= fsm.LevelOperations
}

// promote gives a node a voter's heartbeats until done is called. The leader's lease may depend on it from the
// moment that the entry is appended.
func (p *pacer) promote(name string) (done func()) {
	p.promoting.Store(name, true)
	p.promotions.Fire()
	return func() { p.promoting.Delete(name) }
}

// holdHeartbeat returns when a heartbeat may be sent to a node.
func (p *pacer) holdHeartbeat(name string) {
	promoted := p.promotions.Wait()
	_, isPromoted := p.promoting.Load(name)
	if !isPromoted && p.isOn() && p.raft.servers().isPaced(name) {
		p.hold(4*p.node.cfg.Timing.pace(), promoted)
	}
}

// holdAppend returns when an append may follow the last one, and false if it is not needed any more.
func (p *pacer) holdAppend(last, next *raft.AppendEntriesRequest) (send bool) {
	newest, coming := p.arrived()
	if !repeats(last, next) || newest != next.PrevLogEntry || !p.isOn() {
		return true
	}
	return p.hold(p.node.cfg.Timing.pace(), coming)
}

// repeats reports whether an append says what the last one did: that the whole log is committed.
func repeats(last, next *raft.AppendEntriesRequest) bool {
	if last == nil || len(last.Entries) > 0 || len(next.Entries) > 0 {
		return false
	}
	return next.LeaderCommitIndex == last.LeaderCommitIndex && next.LeaderCommitIndex == next.PrevLogEntry
}

// hold waits for a time, and reports false if release, a change of leader or the node's stop came first.
func (p *pacer) hold(d time.Duration, release <-chan struct{}) (elapsed bool) {
	_, moved := p.raft.leader()
	timer := time.NewTimer(d)
	defer timer.Stop()

	select {
	case <-timer.C:
		return true
	case <-release:
	case <-moved:
	case <-p.node.ctx.Done():
	}
	return false
}

// pacedPipeline is a pipeline whose repeated appends wait for the pacer. One goroutine sends on it.
type pacedPipeline struct {
	raft.AppendPipeline
	pacer *pacer
	last  *raft.AppendEntriesRequest
}

// AppendEntries implements [raft.AppendPipeline]. A dropped append has no future; Raft reads only the consumer's.
func (p *pacedPipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if !p.pacer.holdAppend(p.last, req) {
		return nil, nil
	}

	p.last = req
	return p.AppendPipeline.AppendEntries(req, resp)
}
