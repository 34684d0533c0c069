// Package nodepool is the leader's loop that creates and deletes the machines of node pools.
//
// Package poolplan decides how many nodes a pool needs, and the commands of package fsm check each step again. The
// loop commits an intent before it calls the provider, and believes only a complete list about what exists. What it
// keeps in memory may be lost at any time. See DESIGN.md.
package nodepool

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
	"github.com/pacelinehq/paceline/sharding"
)

const (
	// passEvery is the longest pause between two passes.
	passEvery = time.Second
	// writeTimeout bounds one write to the cluster.
	writeTimeout = 10 * time.Second
	// maxCalls is how many calls of the provider may run before deletions wait.
	maxCalls = 16
	// renewKeyAfter is how long a renewal of the cluster key waits, so that one covers many removals.
	renewKeyAfter = time.Hour
	// renewKeyRetry is the pause after an attempt to renew it.
	renewKeyRetry = time.Minute
)

// Cluster is what a [Loop] needs of the replicated state.
type Cluster interface {
	State() *fsm.State
	Now() time.Time
	Propose(ctx context.Context, c fsm.Command) (fsm.Result, error)
}

// Invitation lets one machine join.
type Invitation struct {
	// Command opens it.
	Command fsm.CreateInvitation
	// Text is the secret, as "agent --join" accepts it.
	Text string
	// Join has the peer addresses of members.
	Join []string
}

// Members is what a [Loop] needs of the cluster's membership.
type Members interface {
	// Alive reports false for a node that the leader suspects. It does not block.
	Alive(node string) bool
	// IsServer reports whether Raft's configuration has a node.
	IsServer(node string) bool
	// NeededVoters returns the nodes of pools that the quorum needs.
	NeededVoters() []string
	// VoterProblems returns a phrase for each voter that is not healthy, such as "n2 has a full disk".
	VoterProblems() []string
	// Invite returns an invitation that is not open yet.
	Invite(ctx context.Context, id string, ttl time.Duration) (Invitation, error)
	// RemovePoolNode removes the node of a machine that is being deleted.
	RemovePoolNode(ctx context.Context, node string) error
	// RenewOwedKey replaces the cluster key, unless an invitation is open.
	RenewOwedKey(ctx context.Context) error
}

// Loop is the leader's task that runs node pools.
type Loop struct {
	Cluster Cluster
	Members Members
	// Provider is nil on a node that has none.
	Provider provider.Provider
	// Memory is nil on a node without a store.
	Memory sharding.MemoryReporter
	// HasLosses reports whether a node has saved changes that the cluster has lost, and that no admin has acknowledged. It may be nil.
	HasLosses func(ctx context.Context, node string) bool
	// Version is what new machines install.
	Version string
	// Metrics may be nil.
	Metrics *Metrics
	Log     *slog.Logger
}

// leader is a [Loop] during one term. Only the goroutine of Run touches its fields.
type leader struct {
	*Loop
	term  uint64
	since time.Time

	machines map[string]*progress
	listing  listing
	planning planning
	renewAt  time.Time

	calls   sync.WaitGroup
	running int
	results chan func()
}

// Run works until ctx ends.
func (l *Loop) Run(ctx context.Context, term uint64) error {
	r := &leader{Loop: l, term: term, since: l.Cluster.Now(), machines: map[string]*progress{}, results: make(chan func())}
	defer r.calls.Wait()
	ctx, cancel := context.WithCancel(fsm.WithActor(ctx, "node pools"))
	defer cancel()

	ticker := time.NewTicker(passEvery)
	defer ticker.Stop()
	for {
		r.pass(ctx)

		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		case record := <-r.results:
			record()
		}
	}
}

func (r *leader) pass(ctx context.Context) {
	s := r.Cluster.State()
	r.renewKey(ctx, s)
	if s.NodePools.Len()+s.PoolMachines.Len() == 0 {
		return
	}

	r.plan(ctx)
	if r.Provider == nil {
		return
	}
	r.advanceMachines(ctx)
	r.deleteUnknown(ctx)
	r.list(ctx)
}

// start runs slow work beside the loop. done gets its result in the loop's goroutine.
func (r *leader) start(ctx context.Context, timeout time.Duration, work func(context.Context) error, done func(error)) {
	r.running++
	r.calls.Go(func() {
		limited, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		err := work(limited)

		record := func() {
			r.running--
			done(err)
		}
		select {
		case r.results <- record:
		case <-ctx.Done():
		}
	})
}

// propose reports whether a command was applied. What fails is decided again in a later pass.
func (r *leader) propose(ctx context.Context, c fsm.Command) bool {
	limited, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()

	_, err := r.Cluster.Propose(limited, c)
	kind := fsm.KindOf(err)
	if err != nil && ctx.Err() == nil && kind != fsm.Conflict && kind != fsm.Exhausted {
		r.Log.Warn("cannot update a node pool; will retry", "command", c.Name(), "error", err)
	}
	return err == nil
}

// hasLedFor reports whether this node has led for a time. Until then no timeout counts: without a leader, machines
// could neither join nor come back.
func (r *leader) hasLedFor(d time.Duration) bool {
	return r.Cluster.Now().Sub(r.since) >= min(d, time.Minute)
}

// renewKey replaces the cluster key some time after pools have removed nodes that had it.
func (r *leader) renewKey(ctx context.Context, s *fsm.State) {
	owed := s.KeyRenewalOwedSince()
	if owed.IsZero() {
		return
	}
	now := r.Cluster.Now()
	if now.Sub(owed) < renewKeyAfter || now.Before(r.renewAt) || s.HasOpenInvitation(now) {
		return
	}

	r.renewAt = now.Add(renewKeyRetry)
	r.start(ctx, writeTimeout, r.Members.RenewOwedKey, func(err error) {
		if err != nil {
			r.Log.Warn("cannot rotate the cluster key after the removal of pool nodes; will retry", "error", err)
		}
	})
}
