package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// Raft uses a configuration as soon as it is appended. If the new majority cannot store it, nothing is committed any
// more, not even a change back. So the leader proves the remaining majority before it takes a vote away.

const (
	// proofWait is how long the voters get for a proof. A refusal must reach its caller within [defaultProposeWait].
	proofWait = 3 * time.Second
	// largeRequest is the size of a request that needs several packets, also with jumbo frames.
	largeRequest = 32 << 10
)

// demand is what the remaining majority has to prove.
type demand int

const (
	// mustBeHealthy asks for healthy voters that store a new entry and receive a large request.
	mustBeHealthy demand = iota
	// mustStore asks only for the entry. That is enough to take the vote of a node that cannot use it: the
	// others are on their own already, and a refusal would keep that node from being replaced or repaired.
	mustStore
)

// takeVote runs change, which takes a node's vote away, only after [members.proveQuorum]. Such changes take turns,
// because two that each leave a quorum may leave none together. It runs on the leader.
func (ms *members) takeVote(ctx context.Context, name string, d demand, change func() error) error {
	select {
	case ms.voteLock <- struct{}{}:
		defer func() { <-ms.voteLock }()
	case <-ctx.Done():
		return fsm.Errorf(fsm.Unavailable, "node", name, "cannot give up its vote: another membership change is in progress").WithHint("retry")
	}

	if ms.raft.servers().isVoter(name) {
		if _, err := ms.proveQuorum(ctx, name, d); err != nil {
			return err
		}
	}
	return change()
}

// stepDownToLeave passes the leadership to a healthy voter, because a leader does not remove itself. It proves the quorum
// first: a refused removal should cost no election. A leader that may be the sick one leaves the proof to its successor.
// It returns [peer.ErrNotLeader] on success.
func (ms *members) stepDownToLeave(ctx context.Context) error {
	successor := ""
	if len(ms.raft.servers().voters()) > 1 { // or else the transfer explains its refusal
		found, err := ms.proveQuorum(ctx, ms.cfg.Name, mustBeHealthy)
		switch {
		case err == nil:
			successor = found.proven[0]
		case !found.suspectsLeader():
			return err
		}
	}

	err := ms.transferOnRequest(ctx, ms.raft, ms.peers, successor)
	if err != nil && ms.raft.status().leads() {
		return err
	}
	return peer.ErrNotLeader
}

// proof is the result of [members.proveQuorum].
type proof struct {
	proven   []string          // the voters that meet the demand
	problems map[string]string // of those that do not, by name
}

// suspectsLeader reports whether no voter has got the leader's large request, as when the leader has the wrong MTU.
func (p proof) suspectsLeader() bool {
	for _, problem := range p.problems {
		if problem != problemLargeLost {
			return false
		}
	}
	return len(p.proven) == 0 && len(p.problems) > 0
}

// proveQuorum finds a majority of the voters without one node that meets a demand now, or returns an error that names
// the voters that do not. It runs on the leader.
func (ms *members) proveQuorum(ctx context.Context, leaving string, d demand) (proof, error) {
	ms.awaitFirstEntry(ctx, ms.raft)
	term, voters := ms.raft.leaderTerm(), ms.raft.servers().voters()
	if term == 0 {
		return proof{}, peer.ErrNotLeader
	}

	limited, cancel := context.WithTimeout(ctx, proofWait)
	defer cancel()

	// The commit of this entry would prove nothing, because the leaving node counts for it.
	entry := notice{term: term, index: ms.raft.status().last + 1}
	ms.wg.Go(func() {
		_, _ = ms.raft.append(limited, (&fsm.Entry{Time: ms.replica.Now()}).Encode()) // the acknowledgements are the result
	})

	type verdict struct{ node, problem string }
	others := without(voters, leaving)
	needed := len(others)/2 + 1
	found := proof{problems: map[string]string{}}
	for v := range askAll(ms.ctx, &ms.wg, others, func(node string) verdict { return verdict{node, ms.examine(limited, node, entry, d)} }) {
		if v.problem != "" {
			found.problems[v.node] = v.problem
			continue
		}

		found.proven = append(found.proven, v.node)
		if len(found.proven) == needed {
			break
		}
	}

	isOutdated := ms.raft.leaderTerm() != term || !slices.Equal(voters, ms.raft.servers().voters())
	switch {
	case isOutdated || ms.ctx.Err() != nil:
		return proof{}, peer.ErrNotLeader // the caller tries again
	case len(found.proven) < needed:
		return found, errQuorumNeedsVote(leaving, len(others), found.problems)
	}
	return found, nil
}

// foreseeRefusal returns the error with which the leader would keep this node's vote, as far as this node knows the others.
func (ms *members) foreseeRefusal() error {
	all := ms.raft.servers()
	others := without(all.voters(), ms.cfg.Name)
	problems := ms.health.problemsOf(others)
	if !all.isVoter(ms.cfg.Name) || len(others)-len(problems) > len(others)/2 {
		return nil
	}
	return errQuorumNeedsVote(ms.cfg.Name, len(others), problems)
}

// errQuorumNeedsVote is the refusal to take a node's vote away, given the problems of the other voters by name.
func errQuorumNeedsVote(name string, others int, problems map[string]string) error {
	var sick []string
	for _, voter := range slices.Sorted(maps.Keys(problems)) {
		sick = append(sick, voter+" "+problems[voter])
	}

	healthy := others - len(sick)
	return fsm.Errorf(fsm.Conflict, "node", name, "cannot give up its vote: only %d of the other %d voters are healthy (%s)", healthy, others, strings.Join(sick, "; ")).
		WithHint("repair or remove the unhealthy voters first; see `paceline status`. If a majority is permanently lost, use `paceline recover`")
}

// examine returns why a voter does not meet a demand before ctx ends, or "".
func (ms *members) examine(ctx context.Context, name string, entry notice, d demand) (problem string) {
	for !ms.health.hasStored(name, entry) {
		if problem = ms.health.problemOf(name); problem != "" && d == mustBeHealthy {
			return problem
		}
		if !async.Sleep(ctx, retryWaitMin) {
			return cmp.Or(problem, problemLags)
		}
	}

	if d == mustStore {
		return ""
	}
	return ms.checkHealth(ctx, name)
}

// checkHealth asks a node for its health with a large request, and returns its problem or "". The log has a node's
// conditions seconds late, and shows a wrong MTU only after a large entry.
//
// The request takes the stream for files. As an entry, or on the stream for writes and reads, it would
// block the small messages that a sick voter still gets, and that the quorum may need.
func (ms *members) checkHealth(ctx context.Context, name string) (problem string) {
	if problem = ms.health.problemOf(name); problem != "" || name == ms.cfg.Name {
		return problem
	}

	padding := rpc.Text(strings.Repeat(" ", largeRequest)) // all releases ignore a name that no node has
	its, err := callStatus.Ask(ctx, ms.peers.CallFiles, name, padding)
	switch {
	case err != nil:
		return problemLargeLost
	case its.Outside:
		return problemOutside
	}
	return its.Problem
}
