package sim

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
)

// The faults of a firewall that drops only new connections. Nodes are then restarted, and so lose their old ones.
const (
	// WallLeader restarts all other nodes.
	WallLeader FaultKind = "no new connections to the leader"
	// WallFollower restarts all other nodes but the leader. They are a majority only among five or more.
	WallFollower FaultKind = "no new connections to a follower"
)

// wallRestartGap lets a restarted node follow the leader again, so that Raft has no reason for an election.
const wallRestartGap = 10 * time.Second

// wall drops the new connections to one machine, and restarts the others one after the other.
func (i *injection) wall() {
	leader := i.w.leader()
	followers := slices.DeleteFunc(i.w.liveMachines(), func(m *machine) bool { return m == leader })
	if leader == nil || len(followers) == 0 {
		return
	}

	walled := leader
	if i.f.Kind == WallFollower {
		walled, followers = followers[0], followers[1:]
	}
	i.note("%s", walled.name)

	until := time.Now().Add(i.f.For)
	end := i.w.netFaults.add(func(_, to *machine) simnet.Path { return simnet.Path{DropsDials: to == walled} })
	defer end()

	isOutage := i.f.Kind == i.w.opt.Outage
	i.w.isWallRising.Store(true)
	for k, m := range followers {
		if k > 0 && isOutage && walled == leader {
			time.Sleep(wallRestartGap)
		}
		m.stop()
		m.start(context.Background())
	}
	i.w.isWallRising.Store(false)

	time.Sleep(time.Until(until))
	if isOutage && len(i.w.opt.Faults) == 0 {
		i.w.checkLeadsNoShard(walled)
	}
}

// checkLeadsNoShard checks that other machines have taken over all shards of the keyspace.
func (w *World) checkLeadsNoShard(m *machine) {
	s := w.committedState()
	for shard, row := range s.ReplicasOf(keyspace) {
		if s.NodeWith(row.Leader) == m.name {
			w.violate(CheckServes, "%s leads shard %d behind its wall", m.name, shard)
			return
		}
	}
}
