package cluster

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"strings"
	"sync/atomic"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// Keys are the secrets of a node in a closed cluster.
type Keys struct {
	// Own is the secret that only this node has. It outlives the node's log.
	Own peer.Secret
	ClusterKey
	// Shared says that the founders have the cluster key from a file, which others may
	// have as well.
	Shared bool
	// Save stores a newer cluster key.
	Save func(ClusterKey) error
}

// ClusterKey is a cluster key that a node has, and where it is from.
type ClusterKey struct {
	Secret peer.Secret
	// Revision is that of the key in the cluster's state; 0 for the founders'.
	Revision uint64
}

// roster tells the peer port whom the state knows.
type roster struct {
	c *Cluster
	// revision is that of the newest key which this node has had. Its state may be older.
	revision atomic.Uint64
	adopting chan struct{} // a lock whose holder may wait for the disk
}

// newIdentity returns what this node shows to others, nil in an open cluster.
func (c *Cluster) newIdentity() (*peer.Identity, error) {
	if c.cfg.Keys == nil {
		return nil, nil
	}
	c.roster = &roster{c: c, adopting: make(chan struct{}, 1)}
	c.roster.revision.Store(c.cfg.Keys.Revision)
	c.foundedElsewhere.Store(c.cfg.Keys.Revision != 0)
	return peer.NewIdentity(c.cfg.Keys.Own, c.cfg.Keys.Secret, nil, c.roster)
}

// MemberOf implements [peer.Roster].
func (r *roster) MemberOf(key ed25519.PublicKey) string {
	s := r.c.State()
	if _, is := r.c.chain(s); !is {
		return ""
	}
	if m, is := s.MemberByKey(key); is {
		return m.Name
	}
	return ""
}

// IsInvited implements [peer.Roster].
func (r *roster) IsInvited(key ed25519.PublicKey) bool {
	s := r.c.State()
	_, is := s.InvitationByKey(key)
	_, genuine := r.c.chain(s)
	return is && genuine || !r.c.running.Load() // a node that starts tells a machine to wait
}

// NewestKey implements [peer.Roster].
func (r *roster) NewestKey() ed25519.PublicKey {
	if newest, closed := r.c.chain(r.c.State()); closed && newest.Revision >= r.revision.Load() {
		return newest.Public
	}
	return nil
}

// chain returns the row of the cluster key, if it is genuine. While the ports were open,
// strangers could write: a node that has seen no genuine row yet believes only one that was
// made with the key which it has, or with one that follows it. Without such a row, none of the
// state lets anybody in.
func (c *Cluster) chain(s *fsm.State) (*fsm.KeyChain, bool) {
	newest, closed := s.NewestKey()
	if !closed || c.trustsState() {
		return newest, closed
	}
	if _, err := openVault(c.identity.ClusterKey(), newest.Vault); err == nil {
		return newest, true
	}
	return newest, c.identity.LeadsTo(newest.Public, newest.Links)
}

// trustsState reports whether this data directory has had a state that strangers could not write.
func (c *Cluster) trustsState() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.id.Trusted
}

// Closed reports whether only members can speak to this node.
func (c *Cluster) Closed() bool { return c.HasKey() && !c.identity.TakesPlain() }

// HasKey reports whether this node has a cluster key. One of an open cluster that gets a key
// speaks with nodes that have none, until all have it.
func (c *Cluster) HasKey() bool { return c.identity != nil }

// beginClosing opens the ports of a node that was in an open cluster to nodes without a key.
// Others have never been open.
func (c *Cluster) beginClosing() error {
	switch {
	case !c.HasKey() || c.id.Closed:
		return nil
	case c.id.Cluster == "":
		return c.changeIdentity(func(i *identity) { i.Closed = true })
	}
	c.identity.TakePlain(true)
	return nil
}

// endClosing closes the ports for good. The state has a key now that all nodes know.
func (c *Cluster) endClosing() error {
	if c.trustsState() {
		return nil
	}
	if err := c.changeIdentity(func(i *identity) { i.Closed, i.Trusted = true, true }); err != nil {
		return err
	}
	if c.identity.TakesPlain() {
		c.identity.TakePlain(false)
		c.port.EndPlain()
		c.log.Info("the cluster is closed: only members speak with its nodes")
		close(c.closing)
	}
	return nil
}

// WhenClosed is closed when an open cluster has closed while this process ran.
func (c *Cluster) WhenClosed() <-chan struct{} { return c.closing }

// keyless lists the members that have not shown the cluster key, with what they did instead.
func (c *Cluster) keyless(ctx context.Context) (list []string) {
	for _, name := range without(c.members(), c.cfg.Name) {
		s, err := c.port.Dial(ctx, name, peer.Idle)
		if err == nil {
			s.Discard()
		}
		switch {
		case peer.IsKeyless(err):
			list = append(list, name+" has another key")
		case err != nil:
			list = append(list, name+" does not answer")
		case s.Key() == nil:
			list = append(list, name+" has no key")
		}
	}
	return list
}

// watchClosing tells, while the cluster is being closed, which members hold that up.
func (c *Cluster) watchClosing(ctx context.Context) {
	for c.identity.TakesPlain() {
		missing := strings.Join(c.keyless(ctx), ", ")
		if before := c.missing.Swap(&missing); missing != "" && (before == nil || *before != missing) {
			c.log.Warn("the cluster stays open until all its nodes have the cluster key", "missing", missing)
		}
		if !async.Sleep(ctx, 4*c.cfg.Timing.Reconcile) {
			return
		}
	}
}

// Missing says which members hold up the closing of the cluster, "" for none.
func (c *Cluster) Missing() string {
	if missing := c.missing.Load(); missing != nil && c.identity.TakesPlain() {
		return *missing
	}
	return ""
}

// closeCluster gives a cluster its first key, and takes out what lets people in and was
// written while everybody could write. Each leader runs it.
func (c *Cluster) closeCluster(ctx context.Context) error {
	if !c.HasKey() {
		return nil
	}
	s := c.State()
	forged, genuine := c.chain(s)
	if genuine && forged.Exposed {
		return c.renewKey(ctx, "", false)
	}
	if genuine {
		return nil
	}
	if c.identity.TakesPlain() {
		if missing := c.keyless(ctx); len(missing) > 0 {
			return fsm.Errorf(fsm.Unavailable, "cluster", "", "stays open until all its nodes have the cluster key: %s", strings.Join(missing, ", "))
		}
	}
	key := c.identity.ClusterKey()
	v, err := newVault(c.Now())
	if err != nil {
		return err
	}
	sealed, err := v.seal(key)
	if err != nil {
		return err
	}
	cmd := fsm.CloseCluster{Key: key.Public(), KeyFile: c.cfg.Keys.Shared, Vault: sealed, DataKey: v.Newest}
	if c.identity.TakesPlain() || s.LetsIn() { // in a new cluster nothing does
		if s.Level() < fsm.LevelAudit {
			return fsm.Errorf(fsm.Unavailable, "cluster", "", "cannot be closed before every node has the newest version")
		}
		cmd.Purge = true
		if forged != nil {
			cmd.Replaces = forged.Revision
		}
	}
	if _, err = c.Propose(fsm.WithActor(ctx, "cluster"), cmd); err != nil {
		return err
	}
	return c.closeCluster(ctx) // somebody else may have written another key meanwhile
}

// keepKeys follows the state: it takes over a renewed cluster key, and ends the
// streams of those who do not get it. It also sees to it that this node is a member by
// name.
func (c *Cluster) keepKeys(ctx context.Context) {
	followed := uint64(0) // revision of the key that this node has taken over
	c.linkSavedKey()
	for ctx.Err() == nil {
		moved := c.apply.moved.Wait()
		s := c.State()
		newest, closed := c.chain(s)
		var err error
		if closed && newest.Revision != followed && newest.Revision >= c.roster.revision.Load() {
			if err = c.followKey(s, newest); err == nil {
				err = c.endClosing()
			}
			if err == nil {
				followed = newest.Revision
			}
		}
		if err == nil && closed && c.identity.HasNewest(newest.Public) && !c.isEnrolled(s) {
			_, err = c.Propose(fsm.WithActor(ctx, "cluster"), fsm.AdmitMember{NewMember: c.introduce()})
		}
		if err != nil && ctx.Err() == nil {
			c.log.Warn("this node's keys are not up to date; it will be tried again", "error", err)
			async.Sleep(ctx, c.cfg.Timing.Reconcile)
			continue
		}
		select {
		case <-moved:
		case <-ctx.Done():
		}
	}
}

// isEnrolled reports whether the state has this node's key.
func (c *Cluster) isEnrolled(s *fsm.State) bool {
	me, known := s.Members.Get(c.cfg.Name)
	return known && bytes.Equal(me.Key, c.identity.Public())
}

// introduce returns what this node says of itself to be a member.
func (c *Cluster) introduce() fsm.NewMember {
	n := fsm.NewMember{Node: c.cfg.Name, Key: c.identity.Public(), SealKey: c.identity.SealKey()}
	n.Signature = c.identity.Sign(n.Signed())
	n.ClusterKey, _ = c.identity.ClusterKey().SealFor(n.SealKey) // the command refuses one without
	return n
}

// followKey takes over the cluster key that the state has. The streams of strangers end
// first, because this node may have to wait for its disk, or cannot have the key.
func (c *Cluster) followKey(s *fsm.State, newest *fsm.KeyChain) error {
	key := c.identity.ClusterKey()
	if !c.identity.HasNewest(newest.Public) {
		c.port.EndStrangers()
		if !c.isEnrolled(s) {
			return nil // another member says so when this node speaks to it
		}
		me, _ := s.Members.Get(c.cfg.Name)
		var err error
		if key, err = c.identity.Unseal(me.ClusterKey); err != nil {
			return err
		}
		if !key.Public().Equal(ed25519.PublicKey(newest.Public)) {
			return fsm.Errorf(fsm.Unavailable, "cluster key", "", "that was sealed for this node is an older one").
				WithHint("start the node again: it asks the others for the newest")
		}
		c.log.Info("the cluster key was renewed")
	}
	return c.adopt(ClusterKey{key, newest.Revision}, newest.Links)
}

// linkSavedKey gives links to the key that this node has started with, if its state is older.
func (c *Cluster) linkSavedKey() {
	c.roster.adopting <- struct{}{}
	defer func() { <-c.roster.adopting }()
	key := ClusterKey{c.identity.ClusterKey(), c.roster.revision.Load()}
	if links := c.linksTo(key); links != nil {
		if err := c.identity.Renew(key.Secret, links); err != nil {
			c.log.Warn("nodes that are behind may not recognise this one", "error", err)
		}
	}
}

// linksTo returns the links for a cluster key that is newer than this node's state, or nil.
// Without them, a voter that has not heard of this node would not elect it. The newest link is
// not in the state yet, but the node has both keys and can make it.
func (c *Cluster) linksTo(key ClusterKey) [][]byte {
	s := c.State()
	known, closed := c.chain(s)
	me, enrolled := s.Members.Get(c.cfg.Name)
	if !closed || !enrolled || known.Revision > key.Revision {
		return nil
	}
	if bytes.Equal(known.Public, key.Secret.Public()) {
		return known.Links
	}
	before, err := c.identity.Unseal(me.ClusterKey)
	if err != nil {
		return nil // the row is that of an earlier machine with this name
	}
	link, err := peer.Follow(key.Secret, before)
	if err != nil {
		return nil
	}
	return append([][]byte{link}, known.Links...)
}

// adopt makes a cluster key this node's own, unless it has a newer one.
func (c *Cluster) adopt(key ClusterKey, links [][]byte) error {
	c.roster.adopting <- struct{}{}
	defer func() { <-c.roster.adopting }()
	if key.Revision < c.roster.revision.Load() {
		return nil
	}
	if err := c.identity.Renew(key.Secret, links); err != nil {
		return err
	}
	c.roster.revision.Store(key.Revision)
	return c.cfg.Keys.Save(key)
}

// newestKey returns the cluster key of this node's state, for which keepKeys may need a
// moment.
func (c *Cluster) newestKey(ctx context.Context) (ClusterKey, *fsm.State, error) {
	for {
		s := c.State()
		newest, closed := c.chain(s)
		if key := c.identity.ClusterKey(); closed && key.Public().Equal(ed25519.PublicKey(newest.Public)) {
			return ClusterKey{key, newest.Revision}, s, nil
		}
		if !async.Sleep(ctx, retryWaitMin) {
			return ClusterKey{}, s, ctx.Err()
		}
	}
}

// RenewKey replaces the cluster key. With reset all else that lets somebody in is replaced
// or revoked, too. It works on every node.
func (c *Cluster) RenewKey(ctx context.Context, reset bool) error {
	if !c.Closed() {
		return fsm.Errorf(fsm.Conflict, "cluster", "", "has no key").WithHint("docs/security.md says how to close the cluster")
	}
	if reset {
		return c.removeAnywhere(ctx, methodReset, "")
	}
	return c.removeAnywhere(ctx, methodRenew, "")
}

// renewKey replaces the cluster key, so that a removed node cannot come back by the old
// one. It runs on the leader.
func (c *Cluster) renewKey(ctx context.Context, removed string, reset bool) error {
	const tries = 10
	for try := 1; ; try++ {
		err := c.tryRenewKey(ctx, removed, reset, try > tries/2)
		if fsm.KindOf(err) != fsm.Conflict || try == tries || !async.Sleep(ctx, retryWaitMax) {
			return err
		}
	}
}

// tryRenewKey makes one attempt. With force, members are taken out that have come since:
// a node that is removed may add some as fast as it can.
func (c *Cluster) tryRenewKey(ctx context.Context, removed string, reset, force bool) error {
	ctx = fsm.WithRequestID(ctx, "") // each attempt is another command
	before, s, err := c.newestKey(ctx)
	if err != nil {
		return err
	}
	for _, name := range without(c.members(), removed) {
		if !s.Members.Has(name) {
			return fsm.Errorf(fsm.Conflict, "cluster key", "", "cannot be renewed: node %s would not get the new one, because its own key is not known yet", name).
				WithHint("start that node, or remove it, and repeat this")
		}
	}
	cmd, err := c.nextKey(s, before.Secret, removed, reset)
	if err != nil {
		return err
	}
	if force {
		cmd.SealKeys = ""
	}
	_, err = c.Propose(fsm.WithActor(ctx, "cluster"), cmd)
	return err
}

// nextKey returns the command that brings a new cluster key to all members but one.
func (c *Cluster) nextKey(s *fsm.State, before peer.Secret, removed string, reset bool) (fsm.RenewClusterKey, error) {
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
	v, err := c.nextVault(newest.Vault, before)
	if err == nil && reset {
		v.Authority, err = newAuthority(c.Now())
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

// Invite opens the cluster to machines that have what it returns.
func (c *Cluster) Invite(ctx context.Context, id string, uses int, ttl fsm.Duration) (peer.Invitation, error) {
	if !c.Closed() {
		return peer.Invitation{}, fsm.Errorf(fsm.Conflict, "cluster", "", "needs no invitation: it has no key, and lets everybody in").
			WithHint("add a node with --join and --insecure; docs/security.md says how to close the cluster")
	}
	key, _, err := c.newestKey(ctx)
	if err != nil {
		return peer.Invitation{}, err
	}
	invitation := peer.NewInvitation(key.Secret.Public())
	cmd := fsm.CreateInvitation{ID: id, Key: invitation.Secret.Public(), Uses: uses, TTL: ttl}
	cmd.Signature = key.Secret.Sign(cmd.Signed())
	if _, err := c.Propose(ctx, cmd); err != nil {
		return invitation, err
	}
	if _, made := c.State().InvitationByKey(cmd.Key); !made { // the request was answered before
		return invitation, fsm.Errorf(fsm.Conflict, "invitation", "", "was made already, and its text is kept nowhere").WithHint("make another one")
	}
	return invitation, nil
}
