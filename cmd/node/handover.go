package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/durablekeys/keyservice"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// This file has a node's two parts in an upgrade in place; package upgrade puts them in order.
//
//	old: running ── Yield ──► only the proxy and DNS ── Retire ──► only open connections ── EndTraffic
//	new:                      New ── Start: catches up, then serves ── CompleteTakeover

const (
	// takeoverGrace is the least grace that a node asks for when it yields.
	takeoverGrace = time.Minute
	takeoverPoll  = 5 * time.Millisecond
)

// Takeover makes a node the successor of one that still serves on the same sockets.
type Takeover struct {
	// Level is the newest feature level that the predecessor knows. The node holds it until
	// [Node.CompleteTakeover], so that the predecessor can return.
	Level int
	// Patience is how long Start waits for the level and a leader before it goes on without them; 0 for no limit.
	Patience time.Duration
	// Force has the node start although its store does not open.
	Force bool
	// MovesKeysPort is set if the predecessor has served durable keys at another address, which any program can take now.
	MovesKeysPort bool
}

// keepsKeysPort reports whether the port for durable keys has stayed open since the node's last process. t may be nil.
func (t *Takeover) keepsKeysPort() bool { return t != nil && !t.MovesKeysPort }

// Relay proposes a command through the node that has the data directory now.
type Relay func(context.Context, fsm.Command) (fsm.Result, error)

// dataPlaneCluster is the cluster for the proxy and its sessions, which outlast the node's part in it.
type dataPlaneCluster struct {
	portGuard
	relay *atomic.Pointer[Relay]
}

// Propose implements [proxy.Proposer].
func (c dataPlaneCluster) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	if relay := c.relay.Load(); relay != nil {
		return (*relay)(ctx, cmd)
	}
	return c.portGuard.Propose(ctx, cmd)
}

// heldLevel is the feature level that a node with a --hold-feature-level holds when it starts, or 0. t may be nil.
func (t *Takeover) heldLevel(hold int) int {
	if t == nil || t.Level >= fsm.NewestLevel {
		return hold
	}
	return min(t.Level, cmp.Or(hold, t.Level))
}

// handover is what a node keeps between the steps of an upgrade in place.
type handover struct {
	relay        atomic.Pointer[Relay] // set once the node has yielded
	releaseRuns  func()                // for CompleteTakeover
	lacksBridges atomic.Bool           // in a takeover
}

// await waits until isDone, or until the patience that counts from began has run out, which is no error.
func (t *Takeover) await(ctx context.Context, began time.Time, failed failure, isDone func() bool) error {
	for !isDone() && (t.Patience == 0 || time.Since(began) <= t.Patience) {
		select {
		case err := <-failed:
			return cmp.Or(err, errors.New("the node is no longer a cluster member"))
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(takeoverPoll):
		}
	}
	return nil
}

// takeOver starts the node's work with the context run. It serves only when the node has a state that is no older than its
// predecessor's, and has opened its bridges.
func (n *Node) takeOver(ctx, run context.Context) error {
	t, began := n.env.Takeover, time.Now()
	if err := t.await(ctx, began, n.failed, n.cluster.HasLevel); err != nil {
		return err
	}
	if !n.cluster.HasLevel() {
		n.handover.releaseRuns = func() {}
		n.handover.lacksBridges.Store(n.internal != nil)
		n.startAtLevel(run)
		return nil
	}

	n.components.run(run, openStore, register)
	hasCaughtUp := func() bool { return n.registration.registered.Load() && n.cluster.Confirmed() }
	if err := t.await(ctx, began, n.failed, hasCaughtUp); err != nil {
		return err
	}

	if n.registration.registered.Load() { // which has ended the grace
		n.membership.announceUpgrade(ctx)
	}
	n.handover.releaseRuns = n.agent.HoldRuns() // this process may still be killed

	n.handover.lacksBridges.Store(n.internal != nil && !n.internal.OpenBridges(ctx))

	n.components.run(run, serve)
	n.started.open()
	return nil
}

// releaseSockets closes the predecessor's sockets that this node does not use. While it has not started
// they stay open, and for a time while it lacks a bridge, so that clients wait and are not refused.
func (n *Node) releaseSockets(ctx context.Context) {
	if n.started.isOpen() && !n.handover.lacksBridges.Load() {
		n.env.Sockets.Release()
		return
	}

	go func() {
		select {
		case <-n.started:
		case <-n.cluster.Done():
		case <-ctx.Done():
		}
		if n.started.isOpen() && n.handover.lacksBridges.Load() {
			n.internal.AwaitBridges(ctx, takeoverGrace)
		}
		n.env.Sockets.Release()
		n.handover.lacksBridges.Store(false)
	}()
}

// AwaitStore returns the error of a store that cannot open. It gives up without one when ctx ends: a large store takes time.
func (n *Node) AwaitStore(ctx context.Context) error {
	if n.store == nil || n.env.Takeover.Force {
		return nil
	}
	for n.store.Failure() == nil && !n.store.IsOpen() && async.Sleep(ctx, takeoverPoll) {
	}
	return n.store.Failure()
}

// CompleteTakeover lets the feature level rise and runs begin, and closes the predecessor's sockets that this node does not use.
func (n *Node) CompleteTakeover(ctx context.Context) {
	if n.env.Takeover.heldLevel(n.cfg.HoldFeatureLevel) != n.cfg.HoldFeatureLevel {
		n.cluster.AllowFeatureLevel(cmp.Or(n.cfg.HoldFeatureLevel, fsm.NewestLevel))
	}
	n.releaseSockets(ctx)
	n.handover.releaseRuns()

	if n.registration.registered.Load() {
		n.registration.register(fsm.WithActor(ctx, "node "+n.cfg.Name)) // ends the grace, which otherwise runs out
	}
}

// HoldRuns keeps the node from beginning runs until release is called.
func (n *Node) HoldRuns() (release func()) { return n.agent.HoldRuns() }

// Obstacle is what keeps a node from yielding.
type Obstacle struct {
	// Awaited is what has to happen first, or "".
	Awaited string
	// Refusal says why waiting would not help.
	Refusal *fsm.Error
}

// Obstacle returns the first one. force leaves out the quorum, runs and Docker, and discardMemory in-memory keyspaces.
func (n *Node) Obstacle(force, discardMemory bool) Obstacle {
	status, s := n.statusView().status(), n.cluster.State()
	switch {
	case len(n.failed) > 0:
		return Obstacle{Refusal: fsm.Errorf(fsm.Conflict, "node", n.cfg.Name, "is about to stop or restart").WithHint("see its log, and try again")}
	case status.Leader == "" || !n.registration.registered.Load() || !n.cluster.Confirmed():
		return Obstacle{Awaited: "the cluster to have a leader"}
	case n.handover.lacksBridges.Load():
		return Obstacle{Awaited: "the ports for containers' links and durable keys to open after the last upgrade"}
	}

	switch keyspace, isOnlyTarget := onlyInMemoryOn(s, n.cfg.Name); {
	case keyspace == "" || discardMemory:
	case isOnlyTarget:
		return Obstacle{Refusal: fsm.Errorf(fsm.Conflict, "node", n.cfg.Name, "has the only replica of keys of the in-memory keyspace %s", keyspace).
			WithHint("an upgrade loses them, as a restart does; pass --discard-memory to accept that")}
	default:
		return Obstacle{Awaited: "another replica of the in-memory keyspace " + keyspace}
	}

	if force {
		return Obstacle{}
	}
	if quorumNeeds(status, n.cfg.Name) {
		return Obstacle{Awaited: "the other nodes to have a quorum without this one"}
	}
	for _, id := range slices.Sorted(slices.Values(n.agent.OwnRuns())) {
		if r := s.RunByInstance(id); r != nil && !r.State.Terminal() {
			return Obstacle{Awaited: fmt.Sprintf("run %d of group %s to end", r.ID, r.Group)}
		}
	}
	if n.internal == nil {
		return Obstacle{}
	}
	if err := n.internal.CheckBridges(); err != nil {
		return Obstacle{Refusal: fsm.Errorf(fsm.Unavailable, "node", n.cfg.Name, "could not reopen the ports for its containers' links and durable keys: %v", err).
			WithHint("check that Docker responds")}
	}
	return Obstacle{}
}

// onlyInMemoryOn returns an in-memory keyspace with a shard that only one node has, or "", and whether no other is meant to get it.
func onlyInMemoryOn(s *fsm.State, node string) (keyspace string, isOnlyTarget bool) {
	for _, row := range s.Replicas.All() {
		k, exists := s.Keyspaces.Get(row.Keyspace)
		if !exists || !k.InMemory {
			continue
		}

		for _, r := range row.Shards {
			var isHere, isElsewhere bool
			for _, store := range r.InSync {
				holder, known := s.Nodes.Get(s.NodeWith(store))
				isHere = isHere || (known && holder.Name == node)
				isElsewhere = isElsewhere || (known && holder.Name != node && holder.State != fsm.NodeStateDown)
			}
			if isHere && !isElsewhere {
				return k.Name, slices.Equal(r.Target, []string{node})
			}
		}
	}
	return "", false
}

// quorumNeeds reports whether a node is a voter without which too few are healthy. With fewer than three voters,
// waiting would not change that.
func quorumNeeds(status client.ClusterStatus, node string) bool {
	k := slices.IndexFunc(status.Members, func(m client.Member) bool { return m.Name == node })
	if k < 0 || status.Members[k].Role != cluster.RoleVoter || status.Quorum.Voters <= 2 {
		return false
	}

	healthyOthers := status.Quorum.Healthy
	if status.Members[k].Problem == "" {
		healthyOthers--
	}
	return healthyOthers <= status.Quorum.Voters/2
}

// Yield ends everything that uses the data directory, and returns when that has happened. The proxy and DNS go on with the
// last state. The caller holds [Environment].Sockets, so clients of the API and of Redis wait. Requests for durable keys go to keys.
func (n *Node) Yield(relay Relay, keys keyservice.Relay) error {
	n.cancelStart()
	ctx := context.Background()
	n.components.run(ctx, noteShutdown, announceUpgrade, handOverLeadership, handOverShards, closeConsoles, yieldAPI, finishAPI, closeRedis)
	if n.keys != nil {
		n.keys.PassOn(keys)
	}
	n.components.run(ctx, cancelLoops, awaitLoops, release)

	n.handover.relay.Store(&relay)
	return errors.Join(within(ctx, clusterTimeout, n.cluster.Stop), n.drivers.close())
}

// Successor returns a node for this process that takes the place of one that has yielded.
func (n *Node) Successor(t Takeover) (*Node, error) {
	env := n.env
	env.Takeover, env.isReturning = &t, true
	return New(n.cfg, env)
}

// Retire leaves the sockets of a node that has yielded to its successor, and returns when its last connection or ctx has ended.
func (n *Node) Retire(ctx context.Context) { n.components.run(ctx, retireDNS, retireProxy) }

// EndTraffic ends a node that has yielded. Requests under way get the time that they have in a stop.
func (n *Node) EndTraffic() {
	n.stopTraffic(context.Background(), requestsTimeout)
}

// Proxy is the node's data plane; nil without the API.
func (n *Node) Proxy() *proxy.Proxy { return n.proxy }
