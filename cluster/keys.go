package cluster

import (
	"context"
	"crypto/ed25519"
	"strings"
	"sync/atomic"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// keyring closes a cluster, renews its key, and keeps this node's keys up to date.
type keyring struct {
	*process
	roster   *roster
	identity *peer.Identity // the roster's
	raft     raftView
	port     *peer.Port
	writes   writer
	closing  chan struct{} // see WhenClosed
	missing  atomic.Value  // a string; see Missing
}

func newKeyring(r *roster, port *peer.Port, w writer) *keyring {
	return &keyring{process: r.process, roster: r, identity: r.identity, raft: r.raft, port: port, writes: w, closing: make(chan struct{})}
}

// Closed reports whether only members can speak to this node.
func (k *keyring) Closed() bool { return k.HasKey() && !k.identity.TakesPlain() }

// HasKey reports whether this node has a cluster key. One of an open cluster that gets a key
// speaks with nodes that have none, until all have it.
func (k *keyring) HasKey() bool { return k.identity != nil }

// beginClosing opens the ports of a node that was in an open cluster to nodes without a key.
// Others have never been open.
func (k *keyring) beginClosing() error {
	switch {
	case !k.HasKey() || k.self.identity().Closed:
		return nil
	case k.self.identity().Cluster == "":
		return k.self.save(func(i *identity) { i.Closed = true })
	}
	k.identity.TakePlain(true)
	return nil
}

// endClosing closes the ports for good. The state has a key now that all nodes know.
func (k *keyring) endClosing() error {
	if k.self.identity().Trusted {
		return nil
	}
	if err := k.self.save(func(i *identity) { i.Closed, i.Trusted = true, true }); err != nil {
		return err
	}
	if k.identity.TakesPlain() {
		k.identity.TakePlain(false)
		k.port.EndPlain()
		k.log.Info("the cluster is secured: only members can connect to its nodes")
		close(k.closing)
	}
	return nil
}

// WhenClosed is closed when an open cluster has closed while this process ran.
func (k *keyring) WhenClosed() <-chan struct{} { return k.closing }

// keyless lists the members that have not shown the cluster key, with what they did instead.
func (k *keyring) keyless(ctx context.Context) (list []string) {
	for _, name := range without(k.raft.servers().names(), k.cfg.Name) {
		s, err := k.port.Dial(ctx, name, peer.Idle)
		if err == nil {
			s.Discard()
		}
		switch {
		case peer.IsKeyless(err):
			list = append(list, name+" has a different key")
		case err != nil:
			list = append(list, name+" is not responding")
		case s.Key() == nil:
			list = append(list, name+" has no key")
		}
	}
	return list
}

// watchClosing tells, while the cluster is being closed, which members hold that up.
func (k *keyring) watchClosing(ctx context.Context) {
	for k.identity.TakesPlain() {
		missing := strings.Join(k.keyless(ctx), ", ")
		if k.missing.Swap(missing) != missing && missing != "" {
			k.log.Warn("the cluster stays unsecured until all nodes have the cluster key", "missing", missing)
		}
		if !async.Sleep(ctx, 4*k.cfg.Timing.Reconcile) {
			return
		}
	}
}

// Missing says which members hold up the closing of the cluster, "" for none.
func (k *keyring) Missing() string {
	if missing, _ := k.missing.Load().(string); missing != "" && k.identity.TakesPlain() {
		return missing
	}
	return ""
}

// closeCluster gives a cluster its first key, and takes out what lets people in and was
// written while everybody could write. Each leader runs it.
func (k *keyring) closeCluster(ctx context.Context) error {
	if !k.HasKey() {
		return nil
	}
	s := k.replica.State()
	forged, genuine := k.roster.chain(s)
	if genuine && forged.Exposed {
		return k.renewKey(ctx, "", false)
	}
	if genuine {
		return nil
	}
	if k.identity.TakesPlain() {
		if missing := k.keyless(ctx); len(missing) > 0 {
			return fsm.Errorf(fsm.Unavailable, "", "", "the cluster stays unsecured until all nodes have the cluster key: %s", strings.Join(missing, ", "))
		}
	}
	key := k.identity.ClusterKey()
	v, err := newVault(k.replica.Now())
	if err != nil {
		return err
	}
	sealed, err := v.seal(key)
	if err != nil {
		return err
	}
	cmd := fsm.CloseCluster{Key: key.Public(), KeyFile: k.cfg.Keys.Shared, Vault: sealed, DataKey: v.Newest}
	if k.identity.TakesPlain() || s.LetsIn() { // in a new cluster nothing does
		if s.Level() < fsm.LevelAudit {
			return fsm.Errorf(fsm.Unavailable, "", "", "the cluster cannot be secured until every node is upgraded")
		}
		cmd.Purge = true
		if forged != nil {
			cmd.Replaces = forged.Revision
		}
	}
	if err = record(ctx, k.writes, cmd); err != nil {
		return err
	}
	return k.closeCluster(ctx) // somebody else may have written another key meanwhile
}

// keepKeys follows the state: it takes over a renewed cluster key, and ends the
// streams of those who do not get it. It also sees to it that this node is a member by
// name.
func (k *keyring) keepKeys(ctx context.Context) {
	followed := uint64(0) // revision of the key that this node has taken over
	k.roster.linkSavedKey()
	for ctx.Err() == nil {
		moved := k.replica.moved.Wait()
		s := k.replica.State()
		newest, closed := k.roster.chain(s)
		var err error
		if closed && newest.Revision != followed && newest.Revision >= k.roster.revision.Load() {
			if err = k.followKey(s, newest); err == nil {
				err = k.endClosing()
			}
			if err == nil {
				followed = newest.Revision
			}
		}
		if err == nil && closed && k.identity.HasNewest(newest.Public) && !k.roster.isEnrolled(s) {
			err = record(ctx, k.writes, fsm.AdmitMember{NewMember: k.roster.introduce()})
		}
		if err != nil && ctx.Err() == nil {
			k.log.Warn("cannot update this node's keys; will retry", "error", err)
			async.Sleep(ctx, k.cfg.Timing.Reconcile)
			continue
		}
		waitChange(ctx, moved, 0)
	}
}

// followKey takes over the cluster key that the state has. The streams of strangers end
// first, because this node may have to wait for its disk, or cannot have the key.
func (k *keyring) followKey(s *fsm.State, newest *fsm.KeyChain) error {
	key := k.identity.ClusterKey()
	if !k.identity.HasNewest(newest.Public) {
		k.port.EndStrangers()
		if !k.roster.isEnrolled(s) {
			return nil // another member says so when this node speaks to it
		}
		me, _ := s.Members.Get(k.cfg.Name)
		var err error
		if key, err = k.identity.Unseal(me.ClusterKey); err != nil {
			return err
		}
		if !key.Public().Equal(ed25519.PublicKey(newest.Public)) {
			return fsm.Errorf(fsm.Unavailable, "cluster key", "", "the copy encrypted for this node is out of date").
				WithHint("restart the node to fetch the current key from the other nodes")
		}
		k.log.Info("rotated the cluster key")
	}
	return k.roster.adopt(ClusterKey{key, newest.Revision}, newest.Links)
}

// renewKey replaces the cluster key, so that a removed node cannot come back by the old
// one. It runs on the leader.
func (k *keyring) renewKey(ctx context.Context, removed string, reset bool) error {
	const tries = 10
	for try := 1; ; try++ {
		err := k.tryRenewKey(ctx, removed, reset, try > tries/2)
		if fsm.KindOf(err) != fsm.Conflict || try == tries || !async.Sleep(ctx, retryWaitMax) {
			return err
		}
	}
}

// tryRenewKey makes one attempt. With force, members are taken out that have come since:
// a node that is removed may add some as fast as it can.
func (k *keyring) tryRenewKey(ctx context.Context, removed string, reset, force bool) error {
	ctx = fsm.WithRequestID(ctx, "") // each attempt is another command
	before, s, err := k.roster.newestKey(ctx)
	if err != nil {
		return err
	}
	for _, name := range without(k.raft.servers().names(), removed) {
		if !s.Members.Has(name) {
			return fsm.Errorf(fsm.Conflict, "", "", "the cluster key cannot be rotated: node %s would not receive the new key, because its node key is not known yet", name).
				WithHint("start or remove that node, then try again")
		}
	}
	cmd, err := k.nextKey(s, before.Secret, removed, reset)
	if err != nil {
		return err
	}
	if force {
		cmd.SealKeys = ""
	}
	return record(ctx, k.writes, cmd)
}

// nextKey returns the command that brings a new cluster key to all members but one.
func (k *keyring) nextKey(s *fsm.State, before peer.Secret, removed string, reset bool) (fsm.RenewClusterKey, error) {
	next := peer.NewSecret()
	cmd := fsm.RenewClusterKey{Remove: removed, Before: before.Public(), Public: next.Public(), Sealed: map[string][]byte{}, SealKeys: s.SealKeys(removed), Reset: reset}
	var err error
	if cmd.Link, err = peer.Follow(next, before); err != nil {
		return cmd, err
	}
	newest, _ := s.NewestKey()
	if s.Level() >= fsm.LevelAudit {
		cmd.Replaces = newest.Revision
	}
	v, err := k.nextVault(newest.Vault, before)
	if err == nil && reset {
		v.Authority, err = newAuthority(k.replica.Now())
	}
	if err != nil {
		return cmd, err
	}
	if cmd.Vault, err = v.seal(next); err != nil {
		return cmd, err
	}
	cmd.DataKey = v.Newest
	for name, m := range s.Members.All() {
		if name == removed {
			continue
		}
		if cmd.Sealed[name], err = next.SealFor(m.SealKey); err != nil {
			return cmd, err
		}
	}
	return cmd, nil
}

// nextVault returns the vault for a new cluster key. A new one takes the place of one that
// cannot be opened: nothing may stop the removal of a node.
func (k *keyring) nextVault(sealed []byte, before peer.Secret) (vault, error) {
	v, err := openVault(before, sealed)
	if err != nil {
		k.log.Error("the vault was lost: clients need new tokens, and secrets must be set again", "error", err)
		return newVault(k.replica.Now())
	}
	v.addDataKey()
	return v, nil
}

// Invite opens the cluster to machines that have what it returns.
func (k *keyring) Invite(ctx context.Context, id string, uses int, ttl fsm.Duration) (peer.Invitation, error) {
	if !k.Closed() {
		return peer.Invitation{}, fsm.Errorf(fsm.Conflict, "", "", "the cluster needs no invitation: it has no cluster key, so any node can join").
			WithHint("add a node with --join and --insecure; see docs/security.md for how to secure the cluster")
	}
	key, _, err := k.roster.newestKey(ctx)
	if err != nil {
		return peer.Invitation{}, err
	}
	invitation := peer.NewInvitation(key.Secret.Public())
	cmd := fsm.CreateInvitation{ID: id, Key: invitation.Secret.Public(), Uses: uses, TTL: ttl}
	cmd.Signature = key.Secret.Sign(cmd.Signed())
	if _, err := k.writes.Propose(ctx, cmd); err != nil {
		return invitation, err
	}
	if _, made := k.replica.State().InvitationByKey(cmd.Key); !made { // the request was answered before
		return invitation, fsm.Errorf(fsm.Conflict, "", "", "the invitation already exists, and its secret cannot be shown again").WithHint("create a new invitation")
	}
	return invitation, nil
}
