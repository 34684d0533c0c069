package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// raftJoiner is Raft as admission needs it.
type raftJoiner interface {
	raftView
	voteFor(ctx context.Context, leader string, term uint64) error
	refusals() (count int64, excused bool)
}

// admission makes a node without a log a member. It also drops the log of a node that cannot
// catch up with it.
type admission struct {
	*process
	raft  raftJoiner
	peers caller
	reads strongReader
}

func newAdmission(p *process, r raftJoiner, peers caller, reads strongReader) *admission {
	return &admission{process: p, raft: r, peers: peers, reads: reads}
}

// rememberedByOthers asks the live members up to which index this node had
// acknowledged all committed entries. It returns 0 when no member knows: members
// forget it when they restart.
func (a *admission) rememberedByOthers(ctx context.Context) (index uint64) {
	var living []string
	for _, row := range a.dir.all() {
		if row.Name != a.cfg.Name && row.gossip == StatusAlive {
			living = append(living, row.Name)
		}
	}
	for held := range askAll(ctx, &a.wg, living, func(node string) uint64 {
		its, _ := a.peers.probe(ctx, startJoinWait, node) // 0 without an answer
		return its.Held
	}) {
		index = max(index, held)
	}
	return index
}

// seek asks leaders to admit this node until it is a member.
func (a *admission) seek(ctx context.Context) {
	refusal := ""
	for a.self.role().seeksAdmission() && async.Sleep(ctx, a.cfg.Timing.Heartbeat) {
		leader := a.askForLeader(ctx)
		a.met.searches.Inc()
		now := a.self.role()
		switch {
		case now == roleDamaged && len(a.cfg.joinPeers(a.dir.me())) == 0 && a.dir.alone() && time.Since(a.created) > a.cfg.Timing.Rejoin*3/2:
			a.fail(a.self.damage) // no leader will ever admit it
			return
		case now == rolePromised: // it may be the leader itself
			a.admitIfCaughtUp(ctx)
			continue
		case leader == "", !now.seeksAdmission(): // it has founded the cluster meanwhile
			continue
		}
		yes, err := a.askToBeAdmitted(ctx, leader)
		if err == nil && now == roleDamaged {
			err = a.startAnew(discardedLog{})
		} else if err == nil {
			err = a.takePart(ctx, leader, yes)
		}
		switch {
		case err == nil:
			a.log.Info("admitted by the leader", "leader", leader, "term", yes.term)
			return
		case err.Error() != refusal:
			refusal = err.Error()
			a.log.Warn("the leader has not admitted this node yet", "leader", leader, "error", err)
		}
	}
}

// admitIfCaughtUp makes this node a member if it has everything that a quorum has confirmed
// as committed. Founders use it when they were not told that the cluster has begun.
func (a *admission) admitIfCaughtUp(ctx context.Context) {
	if len(a.raft.servers()) == 0 {
		return
	}
	if _, err := a.reads.StrongState(ctx); err != nil {
		return // no leader yet, or still far behind
	}
	if err := a.self.admit(entryID{}, a.rememberedByOthers(ctx)); err != nil {
		a.log.Error("this node cannot vote yet: cannot write the identity file", "error", err)
		return
	}
	a.self.on(confirmed)
	a.log.Info("this node has caught up and can vote", "index", a.replica.position())
}

// askForLeader returns the leader that other nodes know, "" for none.
func (a *admission) askForLeader(ctx context.Context) string {
	for _, row := range a.dir.all() {
		if !a.isAlive(row) {
			continue
		}
		p, err := a.peers.ask(ctx, a.cfg.Timing.PeerTimeout, row.Name)
		if err == nil && p.Leader != "" && p.Leader != a.cfg.Name {
			return p.Leader
		}
	}
	return ""
}

// askToBeAdmitted asks a leader to take this node's vote away. When it succeeds,
// a majority without this node has committed that change, in the returned term or
// an earlier one.
func (a *admission) askToBeAdmitted(ctx context.Context, leader string) (yes notice, err error) {
	resp, err := callAdmit.Ask(ctx, sendWithin(a.peers, defaultProposeWait), leader, a.dir.me())
	if err == nil {
		yes.term, yes.index, _, err = decodePair(resp)
	}
	return yes, err
}

// takePart makes this node a full member, in the term of the leader that has
// admitted it. First it votes for that leader, and Raft stores the vote on disk.
// So no older leader and no other candidate of this term can get a vote from this
// node, which has forgotten its earlier votes and acknowledgements.
func (a *admission) takePart(ctx context.Context, leader string, yes notice) error {
	if err := a.raft.voteFor(ctx, leader, yes.term); err != nil {
		return err
	}
	return a.self.admit(entryID{Index: yes.index, Term: yes.term}, a.rememberedByOthers(ctx))
}

// startAnew restarts this node with an empty log, and keeps something of the old one unless a leader has admitted it.
func (a *admission) startAnew(kept discardedLog) error {
	if err := a.self.save(func(id *identity) { id.SetAside, id.Discarded = true, kept }); err != nil {
		return fmt.Errorf("cannot write the identity file: %w", err)
	}
	a.fail(fmt.Errorf("%w with an empty log", ErrRestart))
	return nil
}

// votersToRejoin is the smallest number of voters that have a quorum without one of them.
const votersToRejoin = 3

// endRecovery makes the survivor of a forced recovery believe other nodes again, once they could admit it.
// What they remember until then may be of the log that was lost.
func (a *admission) endRecovery(ctx context.Context) {
	for a.self.identity().Since == sinceRecovery && async.Sleep(ctx, a.cfg.Timing.Reconcile) {
		if !a.self.role().isConfirmed() || len(a.raft.servers().voters()) < votersToRejoin {
			continue
		}

		since := a.rememberedByOthers(ctx)
		if ctx.Err() != nil {
			return
		}
		if err := a.self.save(func(id *identity) { id.Since = min(id.Since, since) }); err != nil {
			a.log.Error("cannot write the identity file; will retry", "error", err)
		}
	}
}

// stuckChecks is how many times a node must be found stuck before it gives up its
// log.
const stuckChecks = 10

// minRefused is how many appends the node must have refused by then. The leader's
// pauses between attempts grow to ten seconds.
const minRefused = 3

// watchProgress makes this node give up its log when it refuses every append
// while its leader commits with the others. Its log then lacks something that
// Raft cannot repair. A disk that hangs or is full does not count.
func (a *admission) watchProgress(ctx context.Context) {
	last, refusedBefore, behind := uint64(0), int64(0), 0
	for async.Sleep(ctx, a.cfg.Timing.Stuck/stuckChecks) {
		s := a.raft.status()
		refused, excused := a.raft.refusals()
		if s.last != last || excused || !a.self.role().hears() || s.leads() {
			last, refusedBefore, behind = s.last, refused, 0
			continue
		}
		leader, _ := a.raft.leader()
		if leader == "" || refused-refusedBefore < minRefused {
			continue
		}
		p, err := a.peers.ask(ctx, a.cfg.Timing.PeerTimeout, leader)
		if err != nil || p.Position <= last {
			behind = 0
		} else if behind++; behind == stuckChecks {
			if a.saveUnproven(nil) != nil {
				behind = 0
				continue
			}
			a.log.Error("this node's log is not advancing although the leader is committing; discarding the log", "index", last, "leader", leader)
			a.distrustLog(a.raft.status().last, p.Position)
			return
		}
	}
}
