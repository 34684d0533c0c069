package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// handOverTimeout is how long a node that stops waits until others lead its shards.
const handOverTimeout = 2 * time.Second

// requestsTimeout is how long a node that stops waits for the requests to its API.
const requestsTimeout = 10 * time.Second

// Stop ends the node as SIGTERM does: it hands leadership over, finishes the
// requests that it has, and leaves its instances running and its membership
// as it is.
func (n *Node) Stop(ctx context.Context) error {
	if n.api != nil {
		n.api.NotReady("the node is stopping")
	}
	if leader, _, ok := n.cluster.Leader(); ok && leader == n.cfg.Name && n.cluster.Status().Quorum.Voters > 1 {
		if err := n.cluster.TransferLeadership(ctx, ""); err != nil {
			n.log.Warn("cannot transfer leadership", "err", err)
		}
	}
	if n.store != nil {
		hand, cancel := context.WithTimeout(ctx, handOverTimeout)
		n.store.HandOver(hand)
		cancel()
	}
	problems := []error{n.endWork(ctx)}
	if n.left.Load() {
		problems = append(problems, n.endInstances(ctx))
	}
	problems = append(problems, n.cluster.Stop(ctx), n.closeDrivers())
	return errors.Join(problems...)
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
	each(func(n *Node) error { return n.endWork(ctx) }) // first everywhere, or one node replaces what another ends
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
// part in the cluster.
func (n *Node) endWork(ctx context.Context) error {
	var problems []error
	if n.proxy != nil {
		problems = append(problems, n.proxy.Shutdown(ctx))
	}
	problems = append(problems, n.stopDNS(ctx))
	if n.api != nil {
		limited, cancel := context.WithTimeout(ctx, requestsTimeout)
		defer cancel()
		if n.api.Shutdown(limited) != nil {
			n.log.Warn("API requests did not finish in time; closing their connections", "waited", requestsTimeout)
		}
	}
	n.stopRedis()
	if n.stop != nil {
		n.stop()
	}
	n.wg.Wait()
	return errors.Join(problems...)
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
