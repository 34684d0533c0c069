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
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// This file has a node's two parts in an upgrade in place; package upgrade puts them in order.
//
//	old: running ── Yield ──► only the proxy and DNS ── Retire ──► only open connections ── EndTraffic
//	new:                      New ── Start: catches up, then serves ── CompleteTakeover

const (
	// acceptedTime is how long the API's last connections have to send their requests.
	acceptedTime = 100 * time.Millisecond
	// bridgesTimeout bounds the questions to Docker in a takeover.
	bridgesTimeout = 5 * time.Second
	// takeoverGrace is the least grace that a node asks for when it yields.
	takeoverGrace = time.Minute
	takeoverPoll  = 5 * time.Millisecond
)

// Takeover makes a node the successor of one that still serves on the same sockets.
type Takeover struct {
	// Level is the newest feature level that the predecessor knows. The node holds it until
	// [Node.CompleteTakeover], so that the predecessor can return.
	Level int
	// Patience is how long Start waits for a leader before it serves without one; 0 for no limit.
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

// heldLevel is the feature level that the node holds when it starts, or 0.
func (n *Node) heldLevel() int {
	t := n.env.Takeover
	if t == nil || t.Level >= fsm.NewestLevel {
		return n.cfg.HoldFeatureLevel
	}
	return min(t.Level, cmp.Or(n.cfg.HoldFeatureLevel, t.Level))
}

// catchUp waits until the node has a state that is no older than its predecessor's, and opens its bridges.
func (n *Node) catchUp(ctx context.Context) error {
	began, patience := time.Now(), n.env.Takeover.Patience
	for !n.registered.Load() || !n.cluster.Confirmed() {
		if patience > 0 && time.Since(began) > patience {
			break
		}

		select {
		case err := <-n.failed:
			return cmp.Or(err, errors.New("the node is no longer a cluster member"))
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(takeoverPoll):
		}
	}

	if n.registered.Load() { // which has ended the grace
		n.announceUpgrade(ctx)
	}
	n.releaseRuns = n.agent.HoldRuns() // this process may still be killed

	n.lacksBridges.Store(!n.openBridges(ctx))
	return nil
}

// openBridges reports whether the bridges of all linked containers are open.
func (n *Node) openBridges(ctx context.Context) bool {
	if n.internal == nil || n.internal.engine == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, bridgesTimeout)
	defer cancel()
	return len(n.internal.openMissing(ctx, nil)) == 0 && ctx.Err() == nil
}

// checkBridges asks Docker what a successor will have to ask, for the bridges that are open now.
func (n *Node) checkBridges() error {
	if n.internal == nil || n.internal.engine == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), bridgesTimeout)
	defer cancel()

	for networks, t := range linkedContainers(n.cluster.State(), n.cfg.Name) {
		if !n.internal.serves(networks) {
			continue
		}
		if _, err := n.internal.engine.Bridge(ctx, t.SecurityGroups); err != nil {
			return err
		}
	}
	return nil
}

// releaseSockets closes the predecessor's sockets that this node does not use. While it
// lacks a bridge they stay open for a time, so that containers wait and are not refused.
func (n *Node) releaseSockets(ctx context.Context) {
	if !n.lacksBridges.Load() {
		n.env.Sockets.Release()
		return
	}

	go func() {
		began := time.Now()
		mustWait := func() bool {
			return time.Since(began) < takeoverGrace || lacksBridgeOfOwner(n.cluster.State(), n.cfg.Name, n.internal.serves)
		}
		for !n.openBridges(ctx) && mustWait() && async.Sleep(ctx, bridgesEvery) {
		}
		n.env.Sockets.Release()
		n.lacksBridges.Store(false)
	}()
}

// lacksBridgeOfOwner reports whether a container with durable keys is on networks that the node does not serve. If the
// inherited port closed there, another program could take it, and collect a token that nothing revokes.
func lacksBridgeOfOwner(s *fsm.State, node string, serves func(networks string) bool) bool {
	for _, i := range s.Instances.All() {
		g, exists := s.Groups.Get(i.Group)
		if i.Node != node || i.State.Terminal() || !exists || !g.Service.IsDurable() {
			continue
		}

		r := i.Release()
		if t, err := s.TemplateAt(r.Template, r.Version); err == nil && t.Driver == fsm.DriverDocker && !serves(networksOf(t)) {
			return true
		}
	}
	return false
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
	if n.heldLevel() != n.cfg.HoldFeatureLevel {
		n.cluster.AllowFeatureLevel(cmp.Or(n.cfg.HoldFeatureLevel, fsm.NewestLevel))
	}
	n.releaseSockets(ctx)
	n.releaseRuns()

	if n.registered.Load() {
		n.register(fsm.WithActor(ctx, "node "+n.cfg.Name)) // ends the grace, which otherwise runs out
	}
}

// announceUpgrade asks the leader to wait for this node if it falls silent.
func (n *Node) announceUpgrade(ctx context.Context) {
	if n.cluster.State().Level() < fsm.LevelSafeguards {
		return
	}
	err := n.announce(ctx, fsm.NodeStopping{Grace: fsm.Duration(max(n.restartGrace(), takeoverGrace)), Serving: true})
	if err != nil {
		n.log.Warn("cannot announce the upgrade; if it is slow, this node's instances are replaced", "err", err)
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
	status, s := n.status(), n.cluster.State()
	switch {
	case len(n.failed) > 0:
		return Obstacle{Refusal: fsm.Errorf(fsm.Conflict, "node", n.cfg.Name, "is about to stop or restart").WithHint("see its log, and try again")}
	case status.Leader == "" || !n.registered.Load() || !n.cluster.Confirmed():
		return Obstacle{Awaited: "the cluster to have a leader"}
	case n.lacksBridges.Load():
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
	if err := n.checkBridges(); err != nil {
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
func (n *Node) Yield(relay Relay, keys KeysRelay) error {
	ctx := context.Background()
	n.noteShutdown()
	n.announceUpgrade(ctx)
	n.handOver(ctx)

	n.remote.consoles.Close()
	_ = n.listen.Close()
	async.Sleep(ctx, acceptedTime)
	n.stopAPI(ctx)
	n.stopRedis()
	if n.keys != nil {
		n.turnClient.Redirect(keys)
		n.keys.passOn(keys)
	}
	n.stop()
	n.wg.Wait()

	n.relay.Store(&relay)
	return errors.Join(within(ctx, clusterTimeout, n.cluster.Stop), n.closeDrivers())
}

// Successor returns a node for this process that takes the place of one that has yielded.
func (n *Node) Successor(t Takeover) (*Node, error) {
	env := n.env
	env.Takeover = &t
	return New(n.cfg, env)
}

// Retire leaves the sockets of a node that has yielded to its successor, and returns when its last connection or ctx has ended.
func (n *Node) Retire(ctx context.Context) {
	_ = n.stopDNS(context.WithoutCancel(ctx)) // the successor has the socket, and with it the queries that wait
	n.proxy.Retire(ctx)
}

// EndTraffic ends a node that has yielded. Requests under way get the time that they have in a stop.
func (n *Node) EndTraffic() {
	n.stopTraffic(context.Background(), requestsTimeout)
}

// Proxy is the node's data plane; nil without the API.
func (n *Node) Proxy() *proxy.Proxy { return n.proxy }

// LocalToken is the token that the node has written into its data directory.
func (n *Node) LocalToken() string { return n.localToken }
