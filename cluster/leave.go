package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
)

// Leave removes this node from the cluster and stops it. Its data directory
// cannot be used again.
func (c *Cluster) Leave(ctx context.Context) error {
	if err := c.endMembership(ctx); err != nil {
		return err
	}
	return c.Stop(ctx)
}

// endMembership removes this node from the cluster.
func (c *Cluster) endMembership(ctx context.Context) error {
	// An unconfirmed state may lack shards that this node keeps, and an old one may show volumes that have left it.
	if !c.Confirmed() || checkVolumes(c.State(), c.cfg.Name) != nil {
		if _, err := c.StrongState(ctx); err != nil {
			return err
		}
	}
	return c.members.leave(ctx)
}

// AskToLeave has another node run [Cluster.Leave], and returns when it has left. Unlike a forced
// removal, this fails while the node holds shards or artifacts that are needed. Both fail while it holds a volume.
func (c *Cluster) AskToLeave(ctx context.Context, name string) error {
	ctx, cancel := withDeadline(ctx, leaveWait)
	defer cancel()

	s, err := c.StrongState(ctx)
	if err != nil {
		return err
	}
	if !s.Nodes.Has(name) && !slices.Contains(c.consensus.servers().names(), name) {
		return fsm.Errorf(fsm.NotFound, "node", name, "does not exist").WithHint("see `paceline node list`")
	}

	if err := checkVolumes(s, name); err != nil {
		return err
	}

	row, _ := c.dir.get(name)
	_, err = c.peers.call(ctx, 0, name, methodDepart, nil)
	_, isError := errors.AsType[*fsm.Error](err)
	switch {
	case errors.Is(err, peer.ErrNotSent):
		return fsm.Errorf(fsm.Conflict, "node", name, "cannot be reached, so it cannot leave").
			WithHint("start it; if it is permanently gone: `paceline node remove %s`", name)
	case isError:
		return err
	}

	// The new cluster key usually ends the stream before the reply.
	left := func() bool {
		s := c.State()
		return s.NodeRemoved(name, row.Inc) && !(c.Closed() && s.Members.Has(name))
	}
	if !c.replica.waitUntil(ctx, left) {
		return fsm.Errorf(fsm.UnknownOutcome, "node", name, "was asked to leave, but has not left yet").WithHint("see `paceline node list`, and the node's log")
	}
	return nil
}

// serveDepart is the other side of [Cluster.AskToLeave]. Leaving ends the request's stream, and
// stopping waits for all handlers and for the node's goroutines. So the work is done outside both.
func (c *Cluster) serveDepart(request context.Context, _ []byte) ([]byte, error) {
	c.log.Info("leaving the cluster", "why", "by request", "through", peer.CallerFrom(request).From)

	result := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(c.ctx, leaveWait)
		defer cancel()

		err := c.endMembership(ctx)
		result <- err
		if err == nil {
			_ = c.Stop(ctx) // it returns no error
		}
	}()

	select {
	case err := <-result:
		return nil, err
	case <-request.Done():
		return nil, peer.ErrNotLeader // nobody gets the reply
	}
}

// checkVolumes returns an error while a registered node holds a volume.
func checkVolumes(s *fsm.State, name string) error {
	if !s.Nodes.Has(name) {
		return nil
	}
	return s.CheckHoldsNoVolume(name)
}

// checkArtifacts returns an error while a node has an artifact that a template uses, and that no ready node that stays has.
func checkArtifacts(s *fsm.State, name string, now time.Time) error {
	stays := func(other string) bool {
		n, exists := s.Nodes.Get(other)
		return other != name && exists && n.State == fsm.NodeStateReady && !n.IsBeingRemoved(now)
	}

	users := s.ArtifactUsers()
	for digest, a := range s.Artifacts.All() {
		isLastCopy := s.Nodes.Has(name) && slices.Contains(a.Nodes, name) && !slices.ContainsFunc(a.Nodes, stays)
		if isLastCopy && len(users[digest]) > 0 {
			return fsm.Errorf(fsm.Conflict, "node", name, "has the last copy of artifact %s, which template %s uses", fsm.ShortDigest(digest), users[digest][0]).
				WithHint("retry when it has been copied, which needs another node that is ready, not drained, and has disk space: see `paceline artifact list`")
		}
	}
	return nil
}

// checkShards returns an error while a keyspace still needs the shards on a node.
func checkShards(s *fsm.State, name string, running bool) error {
	keyspace, needed := s.NeedsStoreOf(name)
	if !needed {
		return nil
	}

	k, _ := s.Keyspaces.Get(keyspace)
	return fsm.Errorf(fsm.Conflict, "node", name, "still holds shards of %s", k.Title()).WithHint("%s", shardsHint(s, k, name, running))
}

// shardsHint names the next step after which a keyspace no longer needs a node.
func shardsHint(s *fsm.State, k *fsm.Keyspace, name string, running bool) string {
	others := 0
	for other, n := range s.Nodes.All() {
		_, stores := s.StoreOn(other)
		if stores && other != name && n.State == fsm.NodeStateReady {
			others++
		}
	}

	n, registered := s.Nodes.Get(name)
	switch {
	case !running && k.IsReshardTarget() && lacksOtherReplica(s, k, name):
		return fmt.Sprintf("start it again, or stop the reshard: `paceline keyspace reshard %s --abort`", k.ListedName())
	case !running && !k.InMemory && lacksOtherReplica(s, k, name):
		return fmt.Sprintf("no other node is known to have all their data: start it again; if it is permanently gone, run `paceline keyspace recover %s --accept-loss` first, which gives up the keys that only it has", k.Name)
	case others == 0:
		return "no other node can take them: add a node, or undrain one"
	case others < k.MinInSync:
		return fmt.Sprintf("the keyspace needs %d replicas in sync, on different nodes: add a node, or run `paceline keyspace update %s --replicas %d --min-in-sync %d` first",
			k.MinInSync, k.ListedName(), others, max(1, others-1))
	case !running:
		return "they are being handed to the other nodes: retry in a few seconds"
	case registered && n.State == fsm.NodeStateDraining:
		return fmt.Sprintf("they are moving: retry when `paceline keyspace status %s` no longer lists it", k.ListedName())
	}
	return fmt.Sprintf("drain it first: `paceline node drain %s --wait`", name)
}

// lacksOtherReplica reports whether a shard has no replica in sync apart from a node's.
func lacksOtherReplica(s *fsm.State, k *fsm.Keyspace, name string) bool {
	store, _ := s.StoreOn(name)
	isOther := func(number uint64) bool { return number != store.Number }
	return slices.ContainsFunc(s.ReplicasOf(k.Name), func(r fsm.Replicas) bool {
		return r.Version != 0 && !slices.ContainsFunc(r.InSync, isOther)
	})
}
