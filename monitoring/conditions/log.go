package conditions

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// standstillAfter is how long a node may be behind the leader without applying anything.
	standstillAfter = 4 * time.Second
	// leaderIndexFor is how long the leader's index counts. A node that is cut off is not judged.
	leaderIndexFor = 3 * pollEvery
)

// Replica is a node's copy of the replicated state.
type Replica interface {
	State() *fsm.State
	// Halted returns why the node has stopped applying the log, or nil.
	Halted() error
}

// LogProgress checks that a node applies the log. A node that is behind but catching up has no fault.
type LogProgress struct {
	replica Replica

	mu          sync.Mutex
	leaderIndex uint64
	heardAt     time.Time

	// applied is the node's index at the last check. behindSince is since when it has been both unchanged
	// and below the leader's; zero if it is not.
	applied     uint64
	behindSince time.Time
}

// NewLogProgress returns the check of a replica.
func NewLogProgress(r Replica) *LogProgress { return &LogProgress{replica: r} }

// LeaderHas records the index that the leader has applied.
func (p *LogProgress) LeaderHas(index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leaderIndex, p.heardAt = index, time.Now()
}

// Check is a [Check].
func (p *LogProgress) Check(context.Context) []fsm.NodeCondition {
	if err := p.replica.Halted(); err != nil {
		return fault(fsm.ConditionLogNotApplied, "", err.Error())
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	applied := p.replica.State().Index()
	switch {
	case applied >= p.leaderIndex || time.Since(p.heardAt) > leaderIndexFor:
		p.behindSince = time.Time{}
	case applied != p.applied || p.behindSince.IsZero():
		p.behindSince = time.Now()
	}
	p.applied = applied

	if p.behindSince.IsZero() || time.Since(p.behindSince) < standstillAfter {
		return nil
	}
	return fault(fsm.ConditionLogNotApplied, "", "the node is behind the leader and applies no entries of the Raft log")
}
