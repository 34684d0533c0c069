package cluster

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// hashicorp/raft sends each follower a heartbeat and an empty append about 30 times a second. In a large cluster
// that is most of what idle nodes do, so the leader holds back messages that say nothing new:
//
//	an empty append that repeats the last one ──► waits for one pace, or is dropped when an entry comes
//	a heartbeat to a non-voter                ──► waits for four paces, or until a node is to be promoted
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

	// suspensions counts the callers of [pacer.suspend] that are not done, and suspended fires with each new one.
	suspensions atomic.Int32
	suspended   async.Signal
}

// isOn reports whether messages are paced. Non-voters of earlier releases would take a paced leader for lost.
func (p *pacer) isOn() bool {
	return p.suspensions.Load() == 0 && p.raft.servers().isLarge() && p.node.replica.State().Level() >= fsm.LevelOperations
}

// suspend lets all messages pass until done is called. The leader's lease may depend on a node from the moment
// that its promotion is appended, and a transfer of leadership waits for empty appends.
func (p *pacer) suspend() (done func()) {
	p.suspensions.Add(1)
	p.suspended.Fire()
	return func() { p.suspensions.Add(-1) }
}

// holdHeartbeat returns when a heartbeat may be sent to a node.
func (p *pacer) holdHeartbeat(name string) {
	suspended := p.suspended.Wait()
	if p.isOn() && p.raft.servers().isPaced(name) {
		p.hold(4*p.node.cfg.Timing.pace(), suspended, nil)
	}
}

// holdAppend returns when an append may follow the last one, and false if it is not needed any more.
func (p *pacer) holdAppend(last, next *raft.AppendEntriesRequest) (send bool) {
	suspended := p.suspended.Wait()
	newest, coming := p.arrived()
	if !repeats(last, next) || newest != next.PrevLogEntry || !p.isOn() {
		return true
	}
	return p.hold(p.node.cfg.Timing.pace(), suspended, coming)
}

// repeats reports whether an append says what the last one did: that the whole log is committed.
func repeats(last, next *raft.AppendEntriesRequest) bool {
	if last == nil || len(last.Entries) > 0 || len(next.Entries) > 0 {
		return false
	}
	return next.LeaderCommitIndex == last.LeaderCommitIndex && next.LeaderCommitIndex == next.PrevLogEntry
}

// hold waits for a time, a suspension, an entry, a change of leader or the node's stop. It reports whether the
// message is still needed.
func (p *pacer) hold(d time.Duration, suspended, coming <-chan struct{}) (send bool) {
	_, moved := p.raft.leader()
	timer := time.NewTimer(d)
	defer timer.Stop()

	select {
	case <-coming:
		return false
	case <-timer.C:
	case <-suspended:
	case <-moved:
	case <-p.node.ctx.Done():
	}
	return true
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
