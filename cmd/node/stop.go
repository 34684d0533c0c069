package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/scaling/teardown"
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

// Stop ends the node as SIGTERM does: it hands leadership over, finishes the
// requests that it has, and leaves its instances running and its membership
// as it is. When ctx ends, it stops waiting for requests and hand-overs.
func (n *Node) Stop(ctx context.Context) error {
	n.cancelStart()
	n.components.run(ctx, noteShutdown, failReadiness, announceStop, handOverLeadership, handOverShards, awaitRerouting, awaitKeyRequests)
	n.endWork(ctx)

	var instancesErr error
	if n.membership.left.Load() {
		instancesErr = within(ctx, instancesTimeout, n.endInstances)
	}
	clusterErr := within(context.WithoutCancel(ctx), clusterTimeout, n.cluster.Stop)
	return errors.Join(instancesErr, clusterErr, n.drivers.close())
}

// within runs a step of the stop with a deadline of its own.
func within(ctx context.Context, timeout time.Duration, step func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return step(ctx)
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
		n.cancelStart()
		n.components.run(ctx, noteShutdown)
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
		return n.drivers.close()
	})
	return errors.Join(problems...)
}

// endWork finishes the requests that the node has, and ends everything but its
// part in the cluster. The service ports, DNS and the Redis ports close last: requests
// under way may need them. What does not finish in time is logged, and is no error.
// The caller has called cancelStart.
func (n *Node) endWork(ctx context.Context) {
	n.components.run(ctx, finishProxied, closeConsoles, finishAPI)
	n.stopTraffic(ctx, lastRequestsTimeout)
	n.components.run(ctx, closeRedis, cancelLoops, awaitLoops, release)
}

// stopTraffic closes the service ports and the DNS server, and waits for the last requests.
func (n *Node) stopTraffic(ctx context.Context, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	n.components.run(ctx, closeTraffic, awaitTraffic)
}

// endInstances ends whatever runs on this node.
func (n *Node) endInstances(ctx context.Context) error {
	return teardown.Teardown{Node: n.cfg.Name, Incarnation: n.row.Incarnation, Cluster: n.cluster, Drivers: n.drivers, Log: n.log}.Run(ctx)
}

// Kill ends the node as a crash does; for tests.
func (n *Node) Kill() {
	n.cancelStart()
	n.cluster.Kill()
	n.components.run(endedContext(), closeConsoles, finishAPI, cancelLoops, closeRedis, abortTraffic, awaitTraffic, awaitLoops, release)
	_ = n.drivers.close()
}

// close lets go of what New has opened so far.
func (n *Node) close() {
	n.components.run(endedContext(), abortTraffic, awaitTraffic, closeRedis, release)
	_ = n.drivers.close()
	if n.cluster != nil {
		_ = n.cluster.Stop(context.Background())
	}
}

// endedContext makes a hook wait for no request.
func endedContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}
