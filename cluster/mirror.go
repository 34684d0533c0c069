package cluster

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// stallsToMirror is how many times Timing.DiskStall a write may hang before the state is copied.
	stallsToMirror = 20
	// After a copy of the state, the leader is left alone for copyRest times as long as it took, but for no longer
	// than maxCopyRest: writes, reads and tokens at this node wait for the next one.
	copyRest    = 20
	maxCopyRest = 2 * time.Second
)

// mirror keeps a node's state close to the leader's while its Raft cannot store entries: after a [withdrawal], and for as
// long as a write hangs. Otherwise its routes would grow old, and its agent could not report. See ADR 77.
type mirror struct {
	*process
	raft    *raftState
	peers   stateSource
	applier *applier
	// writeTime returns how long Raft's current write has been running.
	writeTime func() time.Duration

	restUntil time.Time
}

func errHanging() error {
	return fsm.Errorf(fsm.Unavailable, "", "", "the node's disk has stalled").
		WithHint("check the disk and the kernel log; the node catches up by itself once the disk responds. Meanwhile, use another node")
}

// run copies the state whenever that is needed, until ctx ends.
func (m *mirror) run(ctx context.Context) {
	wasLate := false // after a pause of this process, one look would take the pause for a stall
	for async.Sleep(ctx, m.cfg.Timing.Reconcile) {
		isLate := m.writeTime() >= stallsToMirror*m.cfg.Timing.DiskStall
		hangs := isLate && wasLate
		wasLate = isLate

		if hangs || m.raft.diskFailure() != nil {
			m.follow(ctx)
		} else {
			m.raft.isMirrored.Store(false)
		}
	}
}

// follow finds the leader, and copies its state if that is newer.
func (m *mirror) follow(ctx context.Context) {
	its := m.findLeader(ctx)
	m.raft.follow(its.Leader)
	if its.Leader == "" || its.Leader == m.cfg.Name {
		return
	}

	m.raft.isMirrored.Store(true)
	applied := notice{term: its.Term, index: its.Position}
	m.replica.heard(applied)
	if its.Position <= m.replica.position() || time.Now().Before(m.restUntil) {
		return
	}

	began := time.Now()
	s, err := m.peers.fetchState(ctx, its.Leader)
	if err != nil {
		m.log.Warn("cannot fetch state from peer", "peer", its.Leader, "error", err)
		return
	}
	m.applier.catchUpWith(s, applied)
	m.restUntil = time.Now().Add(min(copyRest*time.Since(began), maxCopyRest))
}

// findLeader returns the progress of the leader that another node names, or an empty one.
func (m *mirror) findLeader(ctx context.Context) progress {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	voters := without(m.raft.servers().voters(), m.cfg.Name)
	for its := range askAll(ctx, &m.wg, voters, func(node string) progress { return m.leaderOf(ctx, node) }) {
		if its.Leader != "" {
			return its
		}
	}

	// All voters that this node's Raft knows may have been replaced.
	others := slices.DeleteFunc(m.dir.all(), func(row peerRow) bool { return !m.isAlive(row) || slices.Contains(voters, row.Name) })
	if len(others) == 0 {
		return progress{}
	}
	return m.leaderOf(ctx, others[rand.IntN(len(others))].Name)
}

// leaderOf returns the progress of a node's leader if that confirms that it leads, and otherwise an empty one.
func (m *mirror) leaderOf(ctx context.Context, node string) progress {
	its, err := m.peers.ask(ctx, m.cfg.Timing.PeerTimeout, node)
	if err == nil && its.Leader != "" && its.Leader != node { // it may have become a voter after this node lost its disk
		node = its.Leader
		its, err = m.peers.ask(ctx, m.cfg.Timing.PeerTimeout, node)
	}
	if err != nil || its.Leader != node {
		return progress{}
	}
	return its
}
