package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/internal/async"
)

// fork is a comparison of this node's log with one leader's. Its verdict holds for that leader and that log alone.
type fork struct {
	leader leaderID
	// term is the newest term that this node knew when the comparison began, and end the last entry of its log.
	term    uint64
	end     logEnd
	verdict verdict
}

func (g *forkGuard) forkWith(l leaderID) fork {
	return fork{leader: l, term: max(l.term, g.raft.status().term), end: g.raft.lastEntry()}
}

// floor returns an entry that follows all entries which the two histories share. The leader's log has reached it, and so
// has a log with the lost entry, so either history can still win an election.
func (f fork) floor() logEnd {
	own, leaders := f.end, logEnd{term: f.leader.term}
	if lost := f.verdict.lost; lost.Index > 0 {
		own = logEnd{lost.Term, lost.Index}
	}
	if own.isBehind(leaders) {
		return own
	}
	return leaders
}

// isOutdated reports whether this node leads, or has seen a newer term or other entries since a comparison began.
func (g *forkGuard) isOutdated(f fork) bool {
	now := g.raft.status()
	return now.state == raft.Leader || now.term > f.term || g.raft.lastEntry() != f.end
}

// stands reports whether a verdict still holds. If its leader does not respond, that leader's heartbeats decide.
func (g *forkGuard) stands(ctx context.Context, f fork) bool {
	its, err := g.peers.ask(ctx, g.cfg.Timing.PeerTimeout, f.leader.name)
	leader := leaderID{its.Leader, its.Term}
	if err != nil {
		leader.name, _ = g.raft.leader()
		leader.term = g.raft.status().term
	}
	return leader == f.leader && !g.isOutdated(f) && ctx.Err() == nil
}

// isSuspended reports whether this node has stopped applying the log because of a fork.
func (g *forkGuard) isSuspended() bool {
	why := g.replica.stop.Load()
	return why != nil && errors.Is(why.err, errForked)
}

// rejoin restarts this node with an empty log, and returns [ErrRestart]. If the verdict becomes outdated first, the node
// continues with its own log. The caller holds the turn, so the node acknowledges no entry meanwhile.
func (g *forkGuard) rejoin(ctx context.Context, f fork) error {
	g.cleared.Store(nil)

	err := errOutdated
	for until := time.Now().Add(g.admissionWait(f.leader.name)); g.stands(ctx, f); async.Sleep(ctx, g.cfg.Timing.Heartbeat) {
		g.applier.suspend()
		if time.Now().After(until) { // the leader needs this node for its quorum
			floor := f.floor()
			err = g.rejoiner.startAnew(discardedLog{Last: f.end.index, FloorTerm: floor.term, FloorIndex: floor.index})
			break
		}
		if _, refusal := g.rejoiner.askToBeAdmitted(ctx, f.leader.name); refusal == nil {
			err = g.rejoiner.startAnew(discardedLog{})
			break
		}
	}

	if err == nil {
		if f.verdict.isCommitted {
			g.reportDeletion(f.end.index)
		}
		return ErrRestart
	}

	g.log.Warn("this node keeps its log, and compares it with the leader's again", "leader", f.leader.name, "reason", err)
	if !g.applier.resume() {
		g.fail(fmt.Errorf("%w: the leader that lacked its entries is gone", ErrRestart))
	}
	return err
}

// admissionWait returns how long this node asks for its admission before it discards its log without one. At first only as
// many voters do that as the leader needs. The others keep it in office meanwhile, and still have a log if it dies.
func (g *forkGuard) admissionWait(leader string) time.Duration {
	voters := g.raft.servers().voters()
	precedes := func(voter string) bool {
		row, isKnown := g.dir.get(voter)
		return voter < g.cfg.Name && voter != leader && isKnown && g.isAlive(row)
	}

	before := 0
	for _, voter := range voters {
		if precedes(voter) {
			before++
		}
	}

	wait := max(defaultProposeWait, 2*g.cfg.Timing.PeerTimeout)
	if before >= len(voters)/2 || !slices.Contains(voters, g.cfg.Name) {
		wait += g.cfg.Timing.Stuck
	}
	return wait
}
