package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// The deadlines of the steps of a stop, in their order. A step that runs out of time takes none from the next.
const (
	announceTimeout = time.Second
	transferTimeout = 5 * time.Second
	// handOverTimeout is how long a node that stops waits until others lead its shards.
	handOverTimeout = 2 * time.Second
	// requestsTimeout is how long it waits for the requests to its proxy, and then for those to its API.
	requestsTimeout = 10 * time.Second
	// lastRequestsTimeout is how long it waits for proxied requests once its service ports are closed.
	lastRequestsTimeout = 5 * time.Second
	// instancesTimeout is how long a node that has left the cluster waits for its instances to stop.
	instancesTimeout = 20 * time.Second
	clusterTimeout   = 5 * time.Second
)

// rerouteTime is how long a node keeps serving after it has announced its stop. Other proxies
// learn of the stop in that time, and their requests to the node's instances finish.
const rerouteTime = time.Second

// Stop ends the node as SIGTERM does: it hands leadership over, finishes the
// requests that it has, and leaves its instances running and its membership
// as it is. When ctx ends, it stops waiting for requests and hand-overs.
func (n *Node) Stop(ctx context.Context) error {
	n.noteShutdown()
	serveUntil := n.announceStop(ctx)
	n.handOver(ctx)
	if wait := time.Until(serveUntil); wait > 0 {
		async.Sleep(ctx, wait)
	}
	n.awaitKeyRequests(ctx)
	n.endWork(ctx)

	var instancesErr error
	if n.left.Load() {
		instancesErr = within(ctx, instancesTimeout, n.endInstances)
	}
	clusterErr := within(context.WithoutCancel(ctx), clusterTimeout, n.cluster.Stop)
	return errors.Join(instancesErr, clusterErr, n.closeDrivers())
}

// within runs a step of the stop with a deadline of its own.
func within(ctx context.Context, timeout time.Duration, step func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return step(ctx)
}

// announceStop makes load balancers and the other nodes' proxies send their requests elsewhere, and asks for the restart's grace.
// It returns until when the node has to serve for them to notice.
func (n *Node) announceStop(ctx context.Context) time.Time {
	if n.api != nil {
		n.api.NotReady("the node is stopping")
	}
	if n.proxy != nil {
		n.proxy.NotReady()
	}
	if n.cluster.Err() != nil && !n.left.Load() { // it has failed, and had better restart at once
		return time.Time{}
	}

	delayed := time.Now().Add(n.cfg.ShutdownDelay)
	needsRerouting, grace := n.needsRerouting(), n.restartGrace()
	if !needsRerouting && grace == 0 {
		return delayed
	}
	err := n.announce(ctx, fsm.NodeStopping{Grace: fsm.Duration(grace)})
	if err != nil {
		n.log.Warn("cannot announce the stop; other nodes keep using this node's instances", "err", err)
	}
	if err != nil || !needsRerouting {
		return delayed
	}
	return time.Now().Add(max(rerouteTime, time.Until(delayed)))
}

// announce proposes the stop of this process.
func (n *Node) announce(ctx context.Context, stop fsm.NodeStopping) error {
	stop.Node, stop.Incarnation = n.cfg.Name, n.row.Incarnation
	return within(fsm.WithActor(ctx, "node "+n.cfg.Name), announceTimeout, func(ctx context.Context) error {
		_, err := n.cluster.Propose(ctx, stop)
		return err
	})
}

// restartGrace is how long the leader is to wait for this node's return; 0 if no instance could wait, or it cannot be told.
func (n *Node) restartGrace() time.Duration {
	s := n.cluster.State()
	_, _, led := n.cluster.Leader()
	if !led || n.left.Load() || s.Nodes.Len() < 2 || n.cfg.RestartGrace == nil {
		return 0
	}

	for _, i := range s.Instances.All() {
		if i.Node == n.cfg.Name && s.CanBeRetained(i) {
			return *n.cfg.RestartGrace
		}
	}
	return 0
}

// needsRerouting reports whether other nodes send requests to instances that may depend on this
// node's proxy, and can be told of the stop.
func (n *Node) needsRerouting() bool {
	s := n.cluster.State()
	_, _, led := n.cluster.Leader()
	if !n.routesRequests() || !led || n.left.Load() || s.Level() < fsm.LevelOperations || s.Nodes.Len() < 2 {
		return false
	}
	for _, i := range s.Instances.All() {
		g, ok := s.Groups.Get(i.Group)
		if ok && g.Service != nil && i.Node == n.cfg.Name && i.Serves() {
			return true
		}
	}
	return false
}

// handOver has other nodes lead the cluster and this node's shards.
func (n *Node) handOver(ctx context.Context) {
	leader, _, ok := n.cluster.Leader()
	if ok && leader == n.cfg.Name && n.cluster.Status().Quorum.Voters > 1 {
		err := within(ctx, transferTimeout, func(ctx context.Context) error { return n.cluster.TransferLeadership(ctx, "") })
		if err != nil {
			n.log.Warn("cannot transfer leadership", "err", err)
		}
	}

	if n.store != nil {
		ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
		defer cancel()
		n.store.HandOver(ctx)
	}
}

// StopAll ends all nodes of a cluster, with their instances. The cluster takes
// part until the last instance has ended, so that its state shows them as
// stopped, and the leader ends last, so that nobody stands for election.
func StopAll(ctx context.Context, nodes []*Node) error {
	var mu sync.Mutex
	var problems []error
	each := func(step func(*Node) error) {
		var wg sync.WaitGroup
		for _, n := range nodes {
			wg.Go(func() {
				err := step(n)
				mu.Lock()
				defer mu.Unlock()
				problems = append(problems, err)
			})
		}
		wg.Wait()
	}
	each(func(n *Node) error { // first everywhere, or one node replaces what another ends
		n.noteShutdown()
		n.endWork(ctx)
		return nil
	})
	each(func(n *Node) error { return n.endInstances(ctx) })
	each(func(n *Node) error {
		if leader, _, ok := n.cluster.Leader(); !ok || leader != n.cfg.Name {
			n.cluster.Kill()
		}
		return nil
	})
	each(func(n *Node) error {
		n.cluster.Kill()
		return n.closeDrivers()
	})
	return errors.Join(problems...)
}

// endWork finishes the requests that the node has, and ends everything but its
// part in the cluster. The service ports, DNS and the Redis ports close last: requests
// under way may need them. What does not finish in time is logged, and is no error.
func (n *Node) endWork(ctx context.Context) {
	if n.proxy != nil {
		limited, cancel := context.WithTimeout(ctx, requestsTimeout)
		n.proxy.Finish(limited)
		cancel()
	}
	n.remote.consoles.Close()
	n.stopAPI(ctx)
	n.stopTraffic(ctx, lastRequestsTimeout)

	n.stopRedis()
	if n.stop != nil {
		n.stop()
	}
	n.wg.Wait()
}

func (n *Node) stopAPI(ctx context.Context) {
	if n.api != nil && within(ctx, requestsTimeout, n.api.Shutdown) != nil {
		n.log.Warn("API requests did not finish in time; closing their connections", "waited", requestsTimeout)
	}
}

// reportEnded says that all instances of this node were told to end and have.
// Without it the next start would find that they ended by themselves.
func (n *Node) reportEnded(ctx context.Context) {
	const why = "its node was shut down with all its instances"
	var reports []fsm.InstanceReport
	s := n.cluster.State()
	for id, i := range s.Instances.All() {
		if i.Node == n.cfg.Name && !i.State.Terminal() && !s.IsMachine(i) {
			reports = append(reports, fsm.InstanceReport{ID: id, State: fsm.Stopping, Reason: why}, fsm.InstanceReport{ID: id, State: fsm.Stopped, Reason: why})
		}
	}
	for _, r := range s.Runs.All() {
		if r.Node == n.cfg.Name && r.State.Claimed() { // no exit status: a 0 in answer to the signal would count as success
			reports = append(reports, fsm.InstanceReport{ID: r.Instance, State: fsm.Stopped, Reason: why})
		}
	}
	if _, _, led := n.cluster.Leader(); len(reports) == 0 || !led {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	cmd := fsm.ReportInstances{Node: n.cfg.Name, NodeIncarnation: n.row.Incarnation, Reports: reports}
	if _, err := n.cluster.Propose(fsm.WithActor(ctx, "node "+n.cfg.Name), cmd); err != nil {
		n.log.Warn("cannot report the stopped instances to the cluster", "err", err)
	}
}
