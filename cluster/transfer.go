package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// Raft refuses all entries while it transfers leadership, and a second transfer to a follower that
// is away can keep it in that state for good (hashicorp/raft issue 696). Three things bound the pause:
//
//   - Raft sees only one transfer at a time, and only to a voter that has just responded and is up to date.
//   - The transport gives up on a target that goes silent in the middle.
//   - A leader that still refuses entries for too long restarts, whatever the cause.

// transferAttempts is how often a transfer is tried that leaves the leadership with this node.
const transferAttempts = 3

// raftTransferer is Raft as [process.transferWithRetries] needs it.
type raftTransferer interface {
	raftView
	transfer(ctx context.Context, to string) error
}

// transferWithRetries returns nil only once the named voter leads or, with "", any other node.
//
// Raft's own result does not tell. It reports success as soon as this node steps down, whoever wins
// the election, and a timeout after one election timeout, although a busy target may still win.
func (p *process) transferWithRetries(ctx context.Context, r raftTransferer, to string) error {
	for attempt := 1; ; attempt++ {
		err := r.transfer(ctx, to)
		if err != nil && !isTransferTimeout(err) {
			return err
		}

		leader := p.awaitLeader(ctx, r)
		switch {
		case leader == "":
			return transferError(errors.New("no leader has been elected yet"))
		case leader == to, to == "" && leader != p.cfg.Name:
			return nil
		case leader != p.cfg.Name:
			return transferError(fmt.Errorf("node %s has won the election, not %s", leader, to))
		case attempt == transferAttempts:
			return transferError(cmp.Or(err, fmt.Errorf("node %s was elected again", leader)))
		}
	}
}

// awaitLeader returns the leader, or "" if none is elected in the time that a failed election and the next one take.
func (p *process) awaitLeader(ctx context.Context, r raftView) string {
	ctx, cancel := context.WithTimeout(ctx, 3*p.longestElection())
	defer cancel()

	for {
		leader, changed := r.leader()
		if leader != "" || !waitChange(ctx, changed, 0) {
			return leader
		}
	}
}

// isTransferTimeout recognizes Raft's error by its text, because it has no type.
func isTransferTimeout(err error) bool {
	return err != nil && strings.Contains(err.Error(), "leadership transfer timeout")
}

// transfer asks Raft to hand leadership to a voter or, with "", to one that is up to date. nil does not say who leads next.
func (c *consensus) transfer(ctx context.Context, to string) error {
	select {
	case c.transferring <- struct{}{}:
		defer func() { <-c.transferring }()
	case <-ctx.Done():
		return transferError(ctx.Err())
	}
	if c.status().started {
		defer c.trans.pacer.suspend()()
	}

	all := c.servers()
	candidates := []string{to}
	switch {
	case len(all.voters()) == 1:
		return fsm.Errorf(fsm.Conflict, "", "", "the leadership cannot be transferred: there is only one voter")
	case !c.status().leads():
		return transferError(raft.ErrNotLeader)
	case to == c.cfg.Name:
		return nil
	case to == "":
		candidates = without(all.voters(), c.cfg.Name)
	case !all.isVoter(to):
		return fsm.Errorf(fsm.NotFound, "voter", to, "does not exist").WithHint("see `paceline cluster status` for the voters")
	}

	target, err := c.firstReady(ctx, candidates)
	if err != nil {
		return transferError(err)
	}

	c.yieldTerm()
	addr, _ := c.dir.addr(target)
	future := c.raft.Load().LeadershipTransferToServer(raft.ServerID(target), raft.ServerAddress(addr))
	err = c.await(ctx, func() error { return awaitFuture(future, c.down) })
	if err != nil {
		async.Sleep(ctx, c.cfg.Timing.Election) // the writes that have waited go first
	}
	return transferError(err)
}

// firstReady returns the first of some voters to show that it could lead now.
func (c *consensus) firstReady(ctx context.Context, voters []string) (string, error) {
	type result struct {
		node string
		err  error
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	err := errors.New("no voter is ready to lead")
	for r := range askAll(ctx, &c.wg, voters, func(node string) result { return result{node, c.checkTarget(ctx, node)} }) {
		if r.err == nil {
			return r.node, nil
		}
		err = r.err
	}
	return "", err
}

// checkTarget waits a moment until a voter has the whole log, and else returns why it cannot take
// over. Being nearly up to date is not enough: a voter with a full disk still responds.
func (c *consensus) checkTarget(ctx context.Context, node string) error {
	ctx, cancel := context.WithTimeout(ctx, c.longestElection())
	defer cancel()

	last := c.status().last
	unready := fmt.Errorf("node %s does not respond", node)
	for {
		its, err := c.caller.ask(ctx, 0, node)
		switch {
		case err != nil:
			return unready
		case its.Outside:
			return fmt.Errorf("node %s has not rejoined yet, or its disk has failed", node)
		case its.IsAside:
			return fmt.Errorf("most voters cannot connect to the peer port of node %s", node)
		case its.Last >= last:
			return nil
		}

		unready = fmt.Errorf("node %s is behind: its log ends at entry %d of %d", node, its.Last, last)
		if !async.Sleep(ctx, retryWaitMin) {
			return unready
		}
	}
}

// longestElection is the most that the election timeout grows to on a busy machine.
func (p *process) longestElection() time.Duration {
	return max(p.cfg.Timing.Patience, p.cfg.Timing.Election)
}

// transferError turns an error of Raft's transfer into one with a hint.
func transferError(err error) error {
	if err == nil || fsm.KindOf(err) != fsm.Internal {
		return err
	}
	return fsm.Errorf(fsm.Unavailable, "", "", "the leadership was not transferred: %v", err).
		WithHint("retry; the target must be a healthy voter")
}

// resign hands leadership over, if this node leads and another one can.
func (c *consensus) resign(ctx context.Context) {
	if !c.status().leads() || len(c.servers().voters()) < 2 {
		return
	}
	if err := c.transferWithRetries(ctx, c, ""); err != nil {
		c.log.Warn("cannot transfer leadership", "error", err)
	}
}

// TimeoutNow implements [raft.Transport]. Raft refuses entries until it returns, so it waits for an
// election timeout and not for the transport's much longer one.
func (t *raftTransport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, req *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse) error {
	done := make(chan error, 1)
	sent := t.node.wg.Go(func() { done <- t.NetworkTransport.TimeoutNow(id, to, req, &raft.TimeoutNowResponse{}) })
	if !sent {
		return errStopped()
	}

	select {
	case err := <-done:
		return err
	case <-time.After(t.node.cfg.Timing.Election):
		return fmt.Errorf("node %s did not respond", id)
	}
}

// refusalStreak measures for how long Raft has refused every entry although this node leads.
type refusalStreak struct {
	open atomic.Bool // spares accepted entries the lock

	mu          sync.Mutex
	first, last time.Time
}

// accepted ends the streak.
func (s *refusalStreak) accepted() { s.open.Store(false) }

// refused returns the length of the streak. Proposers retry at once, so a refusal that comes later
// than maxGap after the last one begins a new streak.
func (s *refusalStreak) refused(now time.Time, maxGap time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()

	wasOpen := s.open.Swap(true)
	if !wasOpen || now.Sub(s.last) > maxGap {
		s.first = now
	}
	s.last = now
	return now.Sub(s.first)
}

// noteRefusal restarts a leader that has refused entries for longer than any transfer takes, which
// is two election timeouts. Nothing else resets that state of Raft.
func (c *consensus) noteRefusal() {
	lasted := c.refusing.refused(time.Now(), c.longestElection())
	if lasted > 3*c.longestElection() {
		c.refusing.accepted()
		c.fail(fmt.Errorf("%w: it leads but has accepted no log entry for %s", ErrRestart, lasted.Round(time.Millisecond)))
	}
}
