package cluster

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// raftElector is Raft as failover needs it.
type raftElector interface {
	raftView
	patience() time.Duration
	campaign(ctx context.Context)
	stuckFor() time.Duration
	stall(stalled bool)
	setAside(isAside bool)
	setSuccessor(name string)
	tellToCampaign(name string) error
}

// watcher reaches other nodes, and notices when their processes die.
type watcher interface {
	caller
	hold(ctx context.Context, node string) (inc uint64, err error)
}

// failover replaces a leader sooner than Raft's timers would: one whose process has died, and
// this one when its disk is stuck or most voters cannot call it.
type failover struct {
	*process
	raft  raftElector
	peers watcher
}

func newFailover(p *process, r raftElector, peers watcher) *failover {
	return &failover{process: p, raft: r, peers: peers}
}

// watchLeader starts an election within milliseconds after the leader's process
// has died. Raft's own timers would take hundreds.
//
//	watching ──stream ends──► redialling ──answers, same process──► watching
//	                              │
//	                              ├─connected, but slow──────────► watching
//	                              ├─refused, or another process──► dead
//	                              └─silent, and a peer agrees────► dead
//	dead ──wait for one's turn──► candidate, if nobody else is leader yet
//
// The candidate uses Raft's path for a leadership transfer, with normal votes and
// log checks. A false alarm therefore costs an election and nothing else.
func (f *failover) watchLeader(ctx context.Context) {
	for ctx.Err() == nil {
		if leader, changed := f.raft.leader(); leader == "" || leader == f.cfg.Name {
			waitChange(ctx, changed, 0)
		} else if f.raft.servers().isPaced(f.cfg.Name) { // it cannot run, and its redials would delay those that can
			waitChange(ctx, changed, f.cfg.Timing.Patience)
		} else if f.watchConnection(ctx, leader) {
			f.campaignAfterCrash(ctx, leader)
		}
	}
}

// watchConnection holds a connection to the leader. It returns true once the
// leader's process has died. It returns false when another node leads, or when
// the caller should connect again.
func (f *failover) watchConnection(ctx context.Context, leader string) (dead bool) {
	ctx, cancel := f.whileLeads(ctx, f.raft, leader)
	defer cancel()
	inc, err := f.peers.hold(ctx, leader)
	if err != nil {
		// Without a connection its death cannot be seen: Raft's timers decide.
		async.Sleep(ctx, f.cfg.Timing.Heartbeat/2)
		return false
	}
	now, err := f.peers.probe(ctx, f.cfg.Timing.Redial, leader)
	switch {
	case err == nil:
		return now.Inc != inc
	case errors.Is(err, syscall.ECONNREFUSED):
		return true
	case ctx.Err() != nil || errors.Is(err, peer.ErrSlow):
		return false
	}
	return f.peerAgrees(ctx, leader)
}

// peerAgrees reports whether another voter cannot reach a node either. One is
// enough: with the broken stream, two nodes have seen it gone.
func (f *failover) peerAgrees(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*f.cfg.Timing.Redial)
	defer cancel()
	others := without(f.raft.servers().voters(), name, f.cfg.Name)
	for unreachable := range askAll(ctx, &f.wg, others, func(node string) bool {
		p, err := callStatus.Ask(ctx, sendWithin(f.peers, 0), node, rpc.Text(name))
		return err == nil && p.Unreachable
	}) {
		if unreachable {
			return true
		}
	}
	return len(others) == 0
}

// campaignAfterCrash makes this node a candidate after the leader's death, when
// its turn comes. The voter with the longest log is first. The others follow one
// by one, in case it is dead as well.
func (f *failover) campaignAfterCrash(ctx context.Context, dead string) {
	all, term := f.raft.servers(), f.raft.status().term
	if !all.isVoter(f.cfg.Name) || f.replica.Halted() != nil || f.raft.status().isWithdrawn() || f.raft.status().isAside {
		f.waitTurn(ctx, dead, f.cfg.Timing.Heartbeat)
		return
	}
	rank := f.rank(ctx, all.voters(), dead)
	if !f.waitTurn(ctx, dead, time.Duration(rank)*f.cfg.Timing.Stagger) {
		return
	}
	if s := f.raft.status(); s.term != term || s.state != raft.Follower {
		return
	}
	f.log.Warn("the leader's process has exited; starting an election", "leader", dead, "rank", rank)
	f.met.elections.Inc()
	f.raft.campaign(ctx)
	// The election needs a moment: do not campaign twice for the same death.
	f.waitTurn(ctx, dead, f.raft.patience())
}

// waitTurn waits for a time, and reports false when the leader has changed
// meanwhile.
func (f *failover) waitTurn(ctx context.Context, leader string, d time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	waitOtherLeader(ctx, f.raft, leader)
	now, _ := f.raft.leader()
	return now == leader && !errors.Is(ctx.Err(), context.Canceled)
}

// rank returns the number of live voters that should be candidates before this
// node.
func (f *failover) rank(ctx context.Context, voters []string, dead string) int {
	mine, rank := f.raft.status().last, 0
	for before := range askAll(ctx, &f.wg, without(voters, dead, f.cfg.Name), func(node string) bool {
		p, err := f.peers.ask(ctx, f.cfg.Timing.Stagger/2, node)
		switch {
		case errors.Is(err, syscall.ECONNREFUSED):
			return false
		case err != nil:
			// It may only be slow. Two candidates at once would split the
			// votes, which costs more than an unnecessary wait.
			return node < f.cfg.Name
		}
		return p.Last > mine || (p.Last == mine && node < f.cfg.Name)
	}) {
		if before {
			rank++
		}
	}
	return rank
}

// watchDisk takes leadership away from a node whose disk or apply is stuck. Raft
// would not do so: its heartbeats continue while its main loop waits for the
// disk, so the node would stay leader and every write would hang.
//
//	leading ──append or apply beyond DiskStall──► stalled: no heartbeats, no reads,
//	   ▲                                             │     a follower is told to campaign
//	   └──still leader when the disk is back─────────┘
func (f *failover) watchDisk(ctx context.Context) {
	step := max(f.cfg.Timing.DiskStall/8, 5*time.Millisecond)
	for pause := step; async.Sleep(ctx, pause); {
		pause = step
		_, changed := f.raft.leader()
		switch stuck, s := f.raft.stuckFor(), f.raft.status(); {
		case s.state != raft.Leader && !s.stalled:
			waitChange(ctx, changed, 0)
		case stuck > f.cfg.Timing.DiskStall && s.leads() && len(f.raft.servers().voters()) > 1:
			f.handOver(ctx, stuck)
		case stuck > f.cfg.Timing.DiskStall && s.stalled:
			f.findLeader(ctx)
		case stuck == 0 && s.stalled && !s.isWithdrawn():
			f.log.Info("the disk has recovered")
			f.raft.stall(false)
		case !s.stalled: // no write can pass the limit sooner, and each wake-up costs an idle leader
			pause = max(step, f.cfg.Timing.DiskStall-stuck)
		}
	}
}

// handOver stops acting as the leader and makes the best follower a candidate.
func (f *failover) handOver(ctx context.Context, stuck time.Duration) {
	f.log.Error("the disk has stalled; transferring leadership", "stalled", stuck)
	f.met.handovers.Inc()
	f.raft.stall(true)
	followers := f.byProgress(ctx)

	began := time.Now()
	for _, name := range followers {
		// An order that has timed out may still arrive, and the followers' own timers have run out by then.
		if f.raft.stuckFor() == 0 || time.Since(began) >= f.cfg.Timing.PeerTimeout {
			return
		}

		err := f.raft.tellToCampaign(name)
		if err == nil {
			f.findLeader(ctx)
			return
		}
		f.log.Warn("cannot transfer leadership to follower", "follower", name, "error", err)
	}
}

// byProgress lists the other voters that answer, the longest log first.
func (f *failover) byProgress(ctx context.Context) []string {
	last := map[string]uint64{}
	type answer struct {
		name string
		last uint64
		err  error
	}
	for a := range askAll(ctx, &f.wg, without(f.raft.servers().voters(), f.cfg.Name), func(node string) answer {
		p, err := f.peers.ask(ctx, f.cfg.Timing.Lease, node)
		return answer{node, p.Last, err}
	}) {
		if a.err == nil {
			last[a.name] = a.last
		}
	}
	return slices.SortedFunc(maps.Keys(last), func(a, b string) int { return cmp.Or(cmp.Compare(last[b], last[a]), cmp.Compare(a, b)) })
}

// findLeader asks the other voters who leads, while this node's own Raft is stuck.
func (f *failover) findLeader(ctx context.Context) {
	mine := f.raft.status().term
	for _, name := range without(f.raft.servers().voters(), f.cfg.Name) {
		p, err := f.peers.ask(ctx, f.cfg.Timing.Lease, name)
		if err == nil && p.Leader != "" && p.Leader != f.cfg.Name && p.Term > mine {
			f.raft.setSuccessor(p.Leader)
			return
		}
	}
}
