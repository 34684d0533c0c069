package cluster

import (
	"context"
	"errors"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/internal/async"
)

// In a large cluster, a rollout can keep a healthy leader off the CPU for longer than its lease. So its timers, and
// the shortest ones of its voters, are longer by these factors, up to [Timing.Patience]. No read or write depends on
// them for its safety. See ADR 57.
const (
	largeLeaderFactor = 4
	largeVoterFactor  = 2
)

// raftTimers are the timers of Raft that follow a node's role and the cluster's size.
type raftTimers struct {
	// heartbeat is how long a follower waits for its leader. A leader sends five to ten heartbeats in that time.
	heartbeat time.Duration
	election  time.Duration
	// lease is how long a leader waits for a quorum. Raft requires that it is at most heartbeat.
	lease time.Duration
}

// stretched returns a multiple of a timer, but stretches none beyond Patience.
func (t Timing) stretched(timer time.Duration, factor int) time.Duration {
	return max(timer, min(timer*time.Duration(factor), t.Patience))
}

// wantedTimers returns the timers that this node should have now.
func (c *consensus) wantedTimers() raftTimers {
	t := c.cfg.Timing
	leads := c.status().state == raft.Leader
	want := raftTimers{heartbeat: c.patience(), lease: t.Lease}

	switch {
	case leads && c.pacer.isNeeded():
		want.heartbeat = t.stretched(t.Heartbeat, largeLeaderFactor)
		want.lease = t.stretched(t.Lease, largeLeaderFactor)
	case leads:
		want.heartbeat = t.Heartbeat
	case c.servers().isPaced(c.cfg.Name):
		want.heartbeat = max(want.heartbeat, t.Patience)
	case c.pacer.isNeeded():
		want.heartbeat = max(want.heartbeat, t.stretched(t.Heartbeat, largeVoterFactor))
	}

	want.election = max(want.heartbeat, t.Election)
	return want
}

// adjustTimers keeps Raft's timers as they should be, until ctx ends. Nothing else changes Raft's settings.
func (c *consensus) adjustTimers(ctx context.Context) {
	var last raftTimers
	for ctx.Err() == nil {
		changed := c.moved.Wait()
		if want := c.wantedTimers(); want != last {
			last = want
			if err := want.applyTo(c.raft.Load()); err != nil {
				c.log.Warn("cannot change the election timeout", "to", want.heartbeat, "error", err)
			}
		}

		period := c.cfg.Timing.Heartbeat
		if c.servers().isPaced(c.cfg.Name) {
			period = c.cfg.Timing.Patience
		}
		waitChange(ctx, changed, async.UntilTick(period))
	}
}

// applyTo changes the timers of a running Raft. The lease comes first, because the reload validates it with the rest.
func (t raftTimers) applyTo(r *raft.Raft) error {
	leaseErr := setLease(r, t.lease)

	conf := r.ReloadableConfig()
	conf.HeartbeatTimeout = t.heartbeat
	conf.ElectionTimeout = t.election
	return errors.Join(leaseErr, r.ReloadConfig(conf))
}

var errFixedLease = errors.New("the leader's lease cannot be changed with this version of hashicorp/raft")

// setLease changes the lease of a running Raft. hashicorp/raft loads it from an atomic value for each check, but leaves
// it out of [raft.ReloadableConfig], and the value's field is private. TestPausedLeader in internal/testing/sim fails if a new
// version of the library keeps it elsewhere.
func setLease(r *raft.Raft, lease time.Duration) error {
	field := reflect.ValueOf(r).Elem().FieldByName("conf")
	if !field.IsValid() || field.Type() != reflect.TypeFor[atomic.Value]() {
		return errFixedLease
	}

	stored := (*atomic.Value)(field.Addr().UnsafePointer())
	conf, isConfig := stored.Load().(raft.Config)
	if !isConfig {
		return errFixedLease
	}

	conf.LeaderLeaseTimeout = lease
	stored.Store(conf)
	return nil
}
