package cluster

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// removeHere removes a node from Raft's configuration and from the state. It runs
// on the leader.
func (c *Cluster) removeHere(ctx context.Context, name string) error {
	var process uint64
	err := c.takeVote(ctx, name, func() error {
		if row, known := c.dir.get(name); known {
			process = row.Inc
			// This process of the node is not admitted again; a later one is.
			c.mu.Lock()
			c.removed[name] = row.Inc
			c.mu.Unlock()
		}
		if err := c.await(ctx, c.raft.RemoveServer(raft.ServerID(name), 0, c.cfg.Timing.PeerTimeout)); err != nil {
			return fsm.Errorf(fsm.Unavailable, "node", name, "could not be removed: %v", err).WithHint("retry")
		}
		return nil
	})
	if err != nil {
		return err
	}
	if row, known := c.dir.get(name); known && row.gossip != StatusDead {
		// Tell the node, so that it does not ask for admission again. If it
		// cannot be told, it is not admitted before its next start.
		if _, err := c.callFor(ctx, c.cfg.Timing.PeerTimeout, name, methodRemoved, nil); err != nil {
			c.log.Info("the removed node could not be told", "member", name, "error", err)
		}
	}
	c.dir.forget(name)
	_, err = c.Propose(fsm.WithActor(ctx, "cluster"), fsm.RemoveNode{Node: name, Process: process})
	if fsm.KindOf(err) == fsm.NotFound {
		return nil
	}
	return err
}

// takeVote makes a change after which a node is no voter, if a quorum of the other voters answers
// now: gossip calls a voter alive for seconds after its death. Such changes take turns, because
// two that each leave a quorum may leave none together. It runs on the leader.
func (c *Cluster) takeVote(ctx context.Context, name string, change func() error) error {
	select {
	case c.voteLock <- struct{}{}:
		defer func() { <-c.voteLock }()
	case <-ctx.Done():
		return fsm.Errorf(fsm.Unavailable, "node", name, "could not be removed: another change of the voters is under way").WithHint("retry")
	}
	voters := c.voters()
	if !slices.Contains(voters, name) {
		return change()
	}
	others, healthy := without(voters, name), 0
	for answers := range askAll(c.ctx, &c.wg, others, func(node string) bool {
		if node == c.cfg.Name {
			return true
		}
		p, err := c.ask(ctx, c.cfg.Timing.PeerTimeout, node)
		return err == nil && !p.Outside
	}) {
		if answers {
			healthy++
		}
		if healthy > len(others)/2 {
			return change()
		}
	}
	return fsm.Errorf(fsm.Conflict, "node", name, "cannot be removed: only %d of the other %d voters are healthy", healthy, len(others)).
		WithHint("bring the other voters back first, or use `paceline recover` when they are lost for ever")
}

// RemoveMember removes another node from the cluster for good. It works on every
// node. It fails when the remaining voters would have no healthy quorum. Without
// force it also fails while the leader sees the node alive.
func (c *Cluster) RemoveMember(ctx context.Context, name string, force bool) error {
	if name == c.cfg.Name {
		return fsm.Errorf(fsm.Conflict, "node", name, "cannot remove itself").WithHint("use `paceline node leave`, or ask another node")
	}
	if force {
		return c.removeAnywhere(ctx, methodLeave, name)
	}
	return c.removeAnywhere(ctx, methodRemove, name)
}

// removeAnywhere asks the leader to remove a node. methodLeave removes any node,
// methodRemove only one that is not alive.
func (c *Cluster) removeAnywhere(ctx context.Context, method, name string) error {
	ctx = fsm.WithRequestID(ctx, "") // a removal is several writes
	if _, has := ctx.Deadline(); !has {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultProposeWait)
		defer cancel()
	}
	for wait := retryWaitMin; ; wait = min(wait*2, retryWaitMax) {
		leader, _ := c.route()
		err := peer.ErrNotLeader
		switch leader {
		case "":
		case c.cfg.Name:
			err = c.removeChecked(ctx, method, name)
		default:
			_, err = c.port.Call(ctx, leader, peer.Core, method, []byte(name))
		}
		if name == c.cfg.Name && peer.IsStranger(err) {
			return nil // the cluster has renewed its key without this node
		}
		if e := (*fsm.Error)(nil); err == nil || asError(err, &e) {
			return err
		}
		if !async.Sleep(ctx, wait) {
			return errLeaderless()
		}
	}
}

// removeChecked removes a node if the remaining voters have a healthy quorum. It
// runs on the leader.
func (c *Cluster) removeChecked(ctx context.Context, method, name string) error {
	if method == methodRenew || method == methodReset {
		return c.renewKey(ctx, "", method == methodReset)
	}
	if name == c.cfg.Name && method != methodRemove {
		// A leader does not remove itself: the next one does.
		if err := c.transferHere(ctx, ""); err != nil {
			return err
		}
		return peer.ErrNotLeader
	}
	found, lives := false, false
	for _, m := range c.view(ctx) {
		if m.name == name {
			found, lives = m.server, m.healthy()
		}
	}
	_, registered := c.State().Nodes.Get(name)
	_, known := c.State().Members.Get(name)
	found = found || registered || known // an earlier removal may have lost its leader half-way
	switch {
	case lives && method == methodRemove:
		return fsm.Errorf(fsm.Conflict, "node", name, "is alive").
			WithHint("to shut it down in order: `paceline node drain %s --wait`, then `paceline node leave %s`; or remove it with --force", name, name)
	case method == methodRemove && c.checkShards(name) != nil:
		return c.checkShards(name)
	case !found:
		return fsm.Errorf(fsm.NotFound, "node", name, "does not exist").WithHint("see `paceline node list`")
	}
	c.log.Info("a node is removed", "member", name, "why", "by request")
	if err := c.removeHere(ctx, name); err != nil || !c.Closed() {
		return err
	}
	return c.renewKey(ctx, name, false)
}

// checkShards refuses to let a node go that has data which its keyspace cannot do without.
func (c *Cluster) checkShards(name string) error {
	keyspace, needed := c.State().NeedsStoreOf(name)
	if !needed {
		return nil
	}
	return fsm.Errorf(fsm.Conflict, "node", name, "still keeps shards of keyspace %s", keyspace).
		WithHint("drain it with `paceline node drain %s`, and wait until `paceline keyspace status %s` does not show it any more", name, keyspace)
}

// Leave removes this node from the cluster and stops it. Its data directory
// cannot be used again.
func (c *Cluster) Leave(ctx context.Context) error {
	if len(c.voters()) == 1 && slices.Contains(c.voters(), c.cfg.Name) {
		return fsm.Errorf(fsm.Conflict, "node", c.cfg.Name, "is the only voter and cannot leave").WithHint("stop it instead")
	}
	if err := c.checkShards(c.cfg.Name); err != nil {
		return err
	}
	c.mu.Lock()
	c.leaving = true
	c.mu.Unlock()
	if err := c.removeAnywhere(ctx, methodLeave, c.cfg.Name); err != nil {
		c.mu.Lock()
		c.leaving = false
		c.mu.Unlock()
		return err
	}
	if err := c.markLeft(); err != nil {
		return err
	}
	return c.Stop(ctx)
}

// markLeft records in the data directory that this node has left its cluster.
func (c *Cluster) markLeft() error {
	if err := c.changeIdentity(func(id *identity) { id.Left = true }); err != nil {
		return fsm.Errorf(fsm.Unavailable, "data directory", c.cfg.DataDir, "could not be marked as left: %v", err).
			WithHint("empty the directory before the node is started again")
	}
	return nil
}
