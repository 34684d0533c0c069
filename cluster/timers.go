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

// joinAftermath is how long voters stay patient after a node has joined a large cluster.
const joinAftermath = 10 * time.Second

// growth notices that nodes join a large cluster. Their handshakes can keep the leader off the CPU, and they begin
// before Raft's configuration is large, and before a voter has heard a late heartbeat. In a new cluster they also
// come before the feature level rises, because that waits for the last join.
type growth struct {
	known, servers int
	until          time.Time
}

// note takes the sizes of the address book and of Raft's configuration, and reports whether a large cluster has grown
// lately. living counts the address book without the nodes that are gone.
func (g *growth) note(known, servers int, living func() int, now time.Time) (isGrowing bool) {
	known = max(known, servers) // a node that restarts hears of the members one by one
	hasGrown := known > g.known || servers > g.servers
	if hasGrown && max(living(), servers) > maxSmallCluster {
		g.until = now.Add(joinAftermath)
	}

	g.known, g.servers = known, servers
	return now.Before(g.until)
}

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

// timerCase is what a node's timers depend on.
type timerCase struct {
	leads, hasLeader bool
	// isLarge is [servers.isLarge], and isPaced says that this node is a non-voter of a large cluster.
	isLarge, isPaced bool
	isGrowing        bool
	// patience is how long the late heartbeats make this node wait.
	patience time.Duration
}

// timers returns the timers that a node should have.
func (t Timing) timers(c timerCase) raftTimers {
	want := raftTimers{heartbeat: c.patience, lease: t.Lease}

	switch {
	case c.leads && (c.isLarge || c.isGrowing):
		want.heartbeat = t.stretched(t.Heartbeat, largeLeaderFactor)
		want.lease = t.stretched(t.Lease, largeLeaderFactor)
	case c.leads:
		want.heartbeat = t.Heartbeat
	case c.isPaced, c.isGrowing && c.hasLeader: // without a leader, waiting would only slow the election
		want.heartbeat = max(want.heartbeat, t.Patience)
	case c.isLarge:
		want.heartbeat = max(want.heartbeat, t.stretched(t.Heartbeat, largeVoterFactor))
	}

	want.election = max(want.heartbeat, t.Election)
	return want
}

// wantedTimers returns the timers that this node should have now.
func (c *consensus) wantedTimers(joins *growth) raftTimers {
	all := c.servers()
	isGrowing := joins.note(c.dir.size(), len(all), func() int { return len(c.dir.book()) }, time.Now())
	return c.cfg.Timing.timers(timerCase{
		leads: c.status().state == raft.Leader, hasLeader: hasLeader(c),
		isLarge: all.isLarge(), isPaced: all.isPaced(c.cfg.Name),
		isGrowing: isGrowing, patience: c.patience(),
	})
}

// adjustTimers keeps Raft's timers as they should be, until ctx ends. Nothing else changes Raft's settings.
func (c *consensus) adjustTimers(ctx context.Context) {
	var last raftTimers
	joins := &growth{known: len(c.servers()), servers: len(c.servers())}
	for ctx.Err() == nil {
		changed := c.moved.Wait()
		if want := c.wantedTimers(joins); want != last {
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
