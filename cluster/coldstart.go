package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// silentVoterWait is how long after its start a node waits for voters that do not respond.
	silentVoterWait = 3 * time.Second
	// startingVoterWait is that time for a voter whose process is still starting. The longest log takes longest to read.
	startingVoterWait = 8 * time.Second
	// runningFor is how long after it has lost its leader a node counts as a part of a running cluster.
	runningFor = 10 * time.Second
	// The newest log then has newestLogWait, and at least newestLogElections election timeouts, to win. Its node may be
	// unable to lead.
	newestLogWait      = 2 * time.Second
	newestLogElections = 4
)

// logEnd is the last entry of a log.
type logEnd struct{ term, index uint64 }

// isBehind orders logs as Raft's elections do.
func (e logEnd) isBehind(other logEnd) bool {
	return e.term < other.term || (e.term == other.term && e.index < other.index)
}

// coldStart makes the newest log win the first election after all voters were down.
//
// Raft lets any majority elect a leader, because one of its members has every committed entry. That is false if a disk
// was reverted: its node and one that was away would erase what only the third voter has. After a cold start no node
// remembers what the others had, so each one asks them before it takes part in an election. See ADR 11.
//
// The zero value allows every election.
type coldStart struct {
	mu sync.Mutex
	// isHeld says that the node has not begun to ask. A long log is replayed first, which must not use up the wait.
	isHeld bool
	isOver bool
	began  time.Time
	// silent has the voters that have not responded yet. They are awaited until silentUntil.
	silent      map[string]bool
	silentUntil time.Time
	// newest is the newest log among the responses. It is preferred until newestFor after silentUntil.
	newest    logEnd
	newestFor time.Duration
}

// hold refuses all elections until the wait begins. A node calls it before Raft starts on an existing log.
func (c *coldStart) hold() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isHeld = true
}

// begin starts the wait for the other voters, and returns its latest end. That is zero if there is no wait.
func (c *coldStart) begin(others []string, election time.Duration) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()

	wasHeld := c.isHeld
	c.isHeld = false
	if !wasHeld || len(others) < 2 { // each election needs all voters anyway
		return time.Time{}
	}

	c.silent = map[string]bool{}
	for _, name := range others {
		c.silent[name] = true
	}
	c.began = time.Now()
	c.silentUntil = c.began.Add(silentVoterWait)
	c.newestFor = max(newestLogWait, newestLogElections*election)
	return c.began.Add(startingVoterWait + c.newestFor)
}

// found extends the wait, because a voter's process has completed a handshake but not responded yet.
func (c *coldStart) found() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.silentUntil = c.began.Add(min(time.Since(c.began)+silentVoterWait, startingVoterWait))
}

// heard records a voter's response. One that has lately had a leader shows that this is no cold start.
func (c *coldStart) heard(voter string, its progress) {
	c.mu.Lock()
	defer c.mu.Unlock()

	delete(c.silent, voter)
	if its.Leader != "" || its.WasLed {
		clear(c.silent)
	}
	if end := (logEnd{its.LastTerm, its.Last}); !its.Outside && c.newest.isBehind(end) {
		c.newest = end
	}
}

// end allows every election from now on.
func (c *coldStart) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isOver = true
}

// allows reports whether this node may help a log to win an election now.
func (c *coldStart) allows(candidate logEnd) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	isWaiting := c.isHeld || (len(c.silent) > 0 && now.Before(c.silentUntil))
	isOutdone := candidate.isBehind(c.newest) && now.Before(c.silentUntil.Add(c.newestFor))
	return c.isOver || (!isWaiting && !isOutdone)
}

// run asks the other voters for their logs, until this node knows a leader or the wait is over.
func (c *coldStart) run(ctx context.Context, p *process, r raftView, peers caller) {
	others := without(r.servers().voters(), p.cfg.Name)
	until := c.begin(others, p.cfg.Timing.Election)
	if until.IsZero() {
		return
	}

	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	defer c.end()

	for _, voter := range others {
		p.wg.Go(func() {
			for !c.ask(ctx, p.cfg.Timing.PeerTimeout, peers, voter) && async.Sleep(ctx, p.cfg.Timing.Heartbeat/4) {
			}
		})
	}
	waitOtherLeader(ctx, r, "")
}

// ask reports whether a voter has responded. A node completes handshakes while it starts, but serves calls only afterwards.
func (c *coldStart) ask(ctx context.Context, limit time.Duration, peers caller, voter string) bool {
	if _, err := peers.probe(ctx, limit, voter); err == nil {
		c.found()
	}

	its, err := peers.ask(ctx, limit, voter)
	if err == nil {
		c.heard(voter, its)
	}
	return err == nil
}
