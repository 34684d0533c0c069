package cluster

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/internal/async"
)

// hashicorp/raft sends each follower a heartbeat and an empty append about 30 times a second. In a large cluster
// that is most of what idle nodes do, so the leader holds back messages that say nothing new:
//
//	an empty append that repeats the last one ──► waits for one pace, or is dropped when an entry comes
//	a heartbeat to a non-voter                ──► waits for four paces, or until a node is to be promoted
//
// Each append with entries costs its receiver an fsync, so a non-voter gets them in batches:
//
//	what follows entries to a non-voter       ──► waits for half a pace, or until that node waits for an entry
//
// The heartbeats, entries and commit indexes of voters never wait. See ADR 57.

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
	// hurries has, by node, a channel with a token if that node waits for an entry.
	hurries sync.Map
}

// isOn reports whether messages are paced.
func (p *pacer) isOn() bool { return p.suspensions.Load() == 0 && p.raft.servers().isLarge() }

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

// gatherAfter returns when a node may get the append that follows one that was just sent. Entries gather meanwhile.
func (p *pacer) gatherAfter(name string, sent *raft.AppendEntriesRequest) {
	suspended := p.suspended.Wait()
	isCatchingUp := len(sent.Entries) == maxAppendEntries
	if len(sent.Entries) > 0 && !isCatchingUp && p.isOn() && p.raft.servers().isPaced(name) {
		p.hold(p.node.cfg.Timing.pace()/2, suspended, p.hurryOf(name))
	}
}

func (p *pacer) hurryOf(name string) chan struct{} {
	hurry, has := p.hurries.Load(name)
	if !has {
		hurry, _ = p.hurries.LoadOrStore(name, make(chan struct{}, 1))
	}
	return hurry.(chan struct{})
}

// hurrying wraps a method whose caller goes on to wait for an entry, which it then gets at once.
func (p *pacer) hurrying(serve peer.Handler) peer.Handler {
	return func(ctx context.Context, req []byte) ([]byte, error) {
		resp, err := serve(ctx, req)
		if from := peer.CallerFrom(ctx).From; err == nil && p.raft.servers().isPaced(from) {
			poke(p.hurryOf(from))
		}
		return resp, err
	}
}

// repeats reports whether an append says what the last one did: that the whole log is committed.
func repeats(last, next *raft.AppendEntriesRequest) bool {
	if last == nil || len(last.Entries) > 0 || len(next.Entries) > 0 {
		return false
	}
	return next.LeaderCommitIndex == last.LeaderCommitIndex && next.LeaderCommitIndex == next.PrevLogEntry
}

// hold waits for a time, a suspension, an entry, the end of the leadership or the node's stop. It reports whether
// the message is still needed.
func (p *pacer) hold(d time.Duration, suspended, coming <-chan struct{}) (send bool) {
	_, moved := p.raft.leader()
	timer := time.NewTimer(d)
	defer timer.Stop()

	for {
		select {
		case <-coming:
			return false
		case <-timer.C:
		case <-suspended:
		case <-moved:
			// A new leader's first entry fires this, too. Its first heartbeats cost a handshake each, just when writes wait.
			_, moved = p.raft.leader()
			if p.raft.status().leads() {
				continue
			}
		case <-p.node.ctx.Done():
		}
		return true
	}
}

// pacedPipeline is a pipeline whose repeated appends wait for the pacer. One goroutine sends on it.
type pacedPipeline struct {
	raft.AppendPipeline
	pacer *pacer
	to    string
	last  *raft.AppendEntriesRequest
}

// AppendEntries implements [raft.AppendPipeline]. A dropped append has no future; Raft reads only the consumer's.
func (p *pacedPipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if !p.pacer.holdAppend(p.last, req) {
		return nil, nil
	}

	p.last = req
	future, err := p.AppendPipeline.AppendEntries(req, resp)
	if err == nil {
		p.pacer.gatherAfter(p.to, req)
	}
	return future, err
}
