package node

import (
	"context"
	"log/slog"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/monitoring/nodereport"
)

// rerouteTime is how long a node keeps serving after it has announced its stop. Other proxies
// learn of the stop in that time, and their requests to the node's instances finish.
const rerouteTime = time.Second

// membership follows the node's part in the cluster, and tells the others when it is about to stop.
type membership struct {
	node        string
	incarnation uint64
	cluster     *cluster.Cluster
	// shutdownDelay and grace are --shutdown-delay and --restart-grace.
	shutdownDelay time.Duration
	grace         *time.Duration
	// routesRequests reports whether requests can arrive at the node's proxy.
	routesRequests func() bool
	started        gate
	failed         failure
	log            *slog.Logger

	// left is set once the node has left the cluster, and nobody else knows its instances any more.
	left atomic.Bool
	// serveUntil is when the others will have noticed the stop.
	serveUntil atomic.Pointer[time.Time]
}

// newMembership adds what makes the node a member: its registration, its departure, and the record of its crashes.
func (n *Node) newMembership() error {
	m := &membership{
		node: n.cfg.Name, incarnation: n.row.Incarnation, cluster: n.cluster, shutdownDelay: n.cfg.ShutdownDelay, grace: n.cfg.RestartGrace,
		routesRequests: n.sampler.RoutesRequests, started: n.started, failed: n.failed, log: n.log,
	}
	n.membership = m
	n.components.add(component{name: "membership", on: hooks{
		observe:            n.loops.start(m.watch),
		announceStop:       func(ctx context.Context) { m.serveUntil.Store(new(m.announceStop(ctx))) },
		announceUpgrade:    m.announceUpgrade,
		handOverLeadership: m.handOver,
		awaitRerouting:     m.awaitRerouting,
	}})

	if n.cfg.AllowsArtifacts() {
		n.row.ArtifactPlatform = runtime.GOOS + "/" + runtime.GOARCH
	}
	n.registration = &registration{row: n.row, isInPlace: n.env.Takeover.keepsKeysPort(), cluster: n.cluster, failed: n.failed, log: n.log}
	n.components.add(component{name: "registration", on: hooks{register: n.loops.start(n.registration.keepRegistered)}})

	if n.env.isOnMachine() {
		n.registration.dataDir = n.cfg.DataDir
		n.components.add(component{name: "crash record", on: hooks{
			noteShutdown: func(context.Context) { nodereport.NoteShutdown(n.cfg.DataDir, n.log) },
		}})
	}
	return nil
}

// watch ends the node when its part in the cluster has ended: a node
// without it would go on answering from what it last knew.
func (m *membership) watch(ctx context.Context) {
	select {
	case <-m.cluster.Done():
	case <-ctx.Done():
		return
	}
	err := m.cluster.Err()
	if err == nil || m.cluster.Left() {
		m.log.Info("this node is no longer a cluster member; stopping its instances")
		m.left.Store(true)
	}
	m.failed.report(err)
}

// announceStop makes the other nodes' proxies send their requests elsewhere, and asks for the restart's grace.
// It returns until when the node has to serve for them to notice.
func (m *membership) announceStop(ctx context.Context) time.Time {
	if !m.started.isOpen() { // nobody sends requests here
		return time.Time{}
	}
	if m.cluster.Err() != nil && !m.left.Load() { // it has failed, and had better restart at once
		return time.Time{}
	}

	delayed := time.Now().Add(m.shutdownDelay)
	needsRerouting, grace := m.needsRerouting(), m.restartGrace()
	if !needsRerouting && grace == 0 {
		return delayed
	}
	err := m.announce(ctx, fsm.NodeStopping{Grace: fsm.Duration(grace)})
	if err != nil {
		m.log.Warn("cannot announce the stop; other nodes keep using this node's instances", "err", err)
	}
	if err != nil || !needsRerouting {
		return delayed
	}
	return time.Now().Add(max(rerouteTime, time.Until(delayed)))
}

// awaitRerouting keeps the node serving until the others have noticed its stop.
func (m *membership) awaitRerouting(ctx context.Context) {
	if wait := time.Until(*m.serveUntil.Load()); wait > 0 {
		async.Sleep(ctx, wait)
	}
}

// announceUpgrade asks the leader to wait for this node if it falls silent.
func (m *membership) announceUpgrade(ctx context.Context) {
	err := m.announce(ctx, fsm.NodeStopping{Grace: fsm.Duration(max(m.restartGrace(), takeoverGrace)), Serving: true})
	if err != nil {
		m.log.Warn("cannot announce the upgrade; if it is slow, this node's instances are replaced", "err", err)
	}
}

// announce proposes the stop of this process.
func (m *membership) announce(ctx context.Context, stop fsm.NodeStopping) error {
	stop.Node, stop.Incarnation = m.node, m.incarnation
	return within(fsm.WithActor(ctx, "node "+m.node), announceTimeout, func(ctx context.Context) error {
		_, err := m.cluster.Propose(ctx, stop)
		return err
	})
}

// restartGrace is how long the leader is to wait for this node's return; 0 if no instance could wait, or it cannot be told.
func (m *membership) restartGrace() time.Duration {
	s := m.cluster.State()
	_, _, led := m.cluster.Leader()
	if !led || m.left.Load() || s.Nodes.Len() < 2 || m.grace == nil {
		return 0
	}

	for _, i := range s.Instances.All() {
		if i.Node == m.node && s.CanBeRetained(i) {
			return *m.grace
		}
	}
	return 0
}

// needsRerouting reports whether other nodes send requests to instances that may depend on this
// node's proxy, and can be told of the stop.
func (m *membership) needsRerouting() bool {
	s := m.cluster.State()
	_, _, led := m.cluster.Leader()
	if !m.routesRequests() || !led || m.left.Load() || s.Nodes.Len() < 2 {
		return false
	}
	for _, i := range s.Instances.All() {
		g, ok := s.Groups.Get(i.Group)
		if ok && g.Service != nil && i.Node == m.node && i.Serves() {
			return true
		}
	}
	return false
}

// handOver has another node lead the cluster.
func (m *membership) handOver(ctx context.Context) {
	leader, _, ok := m.cluster.Leader()
	if ok && leader == m.node && m.cluster.Status().Quorum.Voters > 1 {
		err := within(ctx, transferTimeout, func(ctx context.Context) error { return m.cluster.TransferLeadership(ctx, "") })
		if err != nil {
			m.log.Warn("cannot transfer leadership", "err", err)
		}
	}
}
