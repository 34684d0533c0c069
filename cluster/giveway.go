package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// leaderlessFor is for how many times Timing.PeerTimeout a node that has given way waits for another leader.
const leaderlessFor = 4

// giveWayBackoff is the pause after a handover that has produced no leader. Each one stops the cluster for seconds.
var giveWayBackoff = async.Backoff{First: time.Minute, Max: 15 * time.Minute}

// watchReach takes leadership away from a node that most voters cannot call. Raft would not do so: it uses only the
// streams that the leader opens, while each write and strong read needs one that a follower opens. See ADR 157.
//
//	leading ──a quorum cannot call it, twice in a row, and can elect one of its own──► standing aside
//	                                                                                       │
//	may campaign again ◄──a quorum can call it, or no voter has had a leader for a while───┘
func (f *failover) watchReach(ctx context.Context) {
	var backoff time.Duration
	for ctx.Err() == nil {
		_, changed := f.raft.leader()
		if !f.raft.status().leads() {
			waitChange(ctx, changed, 0)
			continue
		}

		next := time.After(f.reachPeriod())
		if successor := f.findSuccessor(ctx); successor != "" {
			f.giveWay(successor)
			if isInVain := f.standAside(ctx); isInVain {
				backoff = giveWayBackoff.Next(backoff)
				next = time.After(backoff)
			}
		}

		select {
		case <-next:
		case <-ctx.Done():
		}
	}
}

// reachPeriod is the least time between the beginnings of two rounds of questions.
func (f *failover) reachPeriod() time.Duration { return f.cfg.Timing.PeerTimeout / 2 }

// findSuccessor returns the voter that should replace this leader, or "" if it should stay.
func (f *failover) findSuccessor(ctx context.Context) string {
	began, term, voters := time.Now(), f.raft.status().term, f.raft.servers().voters()
	others, quorum := without(voters, f.cfg.Name), len(voters)/2+1
	if f.countQuiet(others) < quorum || f.replica.State().Level() < fsm.LevelLoad {
		return ""
	}

	if f.askReach(ctx, others, nil).count(peer.Unreached) < quorum {
		return ""
	}
	async.Sleep(ctx, f.reachPeriod()-time.Since(began))
	reports := f.askReach(ctx, others, others)
	if reports.count(peer.Unreached) < quorum {
		return ""
	}

	fit := slices.DeleteFunc(f.byProgress(ctx), func(voter string) bool { return !reports.canLead(voter, quorum) })
	if now := f.raft.status(); len(fit) == 0 || !now.leads() || now.term != term {
		return ""
	}
	return fit[0]
}

// routineCall is a node's request for a digest. Each node sends those to all voters, on the stream that its writes use.
type routineCall struct {
	// overdueAt is when the next one should have arrived.
	overdueAt   time.Time
	streamEnded <-chan struct{}
}

// isCurrent reports whether the call still shows that its sender reaches this node.
func (c routineCall) isCurrent() bool {
	select {
	case <-c.streamEnded:
		return false
	default:
		return time.Now().Before(c.overdueAt)
	}
}

// countQuiet returns how many of some voters have not called this node lately. A small, healthy cluster has none.
func (f *failover) countQuiet(voters []string) (n int) {
	for _, name := range voters {
		if row, _ := f.dir.get(name); !row.lastCall.isCurrent() {
			n++
		}
	}
	return n
}

// askReach asks some voters whether they can call this node, and which of the named nodes they can dial.
func (f *failover) askReach(ctx context.Context, voters, toDial []string) reachReports {
	type response struct {
		voter  string
		report reachReport
		err    error
	}

	request := reachReport{dials: toDial}.encode()
	reports := reachReports{}
	for r := range askAll(ctx, &f.wg, voters, func(voter string) response {
		body, err := f.peers.call(ctx, f.cfg.Timing.PeerTimeout*3/2, voter, methodReach, request)
		if err != nil {
			return response{err: err}
		}
		report, err := decodeReachReport(body)
		return response{voter, report, err}
	}) {
		if r.err == nil {
			reports[r.voter] = r.report
		}
	}
	return reports
}

// giveWay stops acting as the leader, and makes a voter a candidate. Raft's own transfer would wait until that voter has
// the whole log, but a restarted one accepts no entries while it tries to compare its log with the leader's.
func (f *failover) giveWay(successor string) {
	f.log.Error("most voters cannot connect to this node; transferring leadership", "to", successor,
		"hint", "allow TCP from the other nodes to "+f.dir.me().Peer+" in all firewalls on the way")
	f.raft.setAside(true)

	if err := f.raft.tellToCampaign(successor); err != nil { // the followers' timers then begin the election
		f.log.Warn("cannot transfer leadership to follower", "follower", successor, "error", err)
	}
}

// standAside keeps this node out of elections until a quorum can call it. It also ends if the others have no leader,
// because one that only Raft reaches is better than none. It reports whether they have never had one.
func (f *failover) standAside(ctx context.Context) (isInVain bool) {
	defer f.raft.setAside(false)

	isInVain = true
	for ledAt := time.Now(); time.Since(ledAt) < leaderlessFor*f.cfg.Timing.PeerTimeout; {
		if !async.Sleep(ctx, f.reachPeriod()) {
			return false
		}

		voters := f.raft.servers().voters()
		reports := f.askReach(ctx, without(voters, f.cfg.Name), nil)
		if 1+reports.count(peer.Reached) > len(voters)/2 {
			f.log.Info("most voters can connect to this node again")
			return false
		}
		if reports.hasOtherLeader() {
			ledAt = time.Now()
			isInVain = false
		}
	}

	f.log.Warn("no other voter is known to lead; taking part in elections again")
	return isInVain
}
