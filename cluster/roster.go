package cluster

import (
	"bytes"
	"context"
	"crypto/ed25519"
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

// roster has this node's keys, and tells the peer port whom the state knows.
type roster struct {
	*process
	raft     raftView
	identity *peer.Identity // what this node shows to others; nil in an open cluster
	// revision is that of the newest key which this node has had. Its state may be older.
	revision atomic.Uint64
	adopting chan struct{} // a lock whose holder may wait for the disk
}

func newRoster(p *process, view raftView) (r *roster, err error) {
	r = &roster{process: p, raft: view, adopting: make(chan struct{}, 1)}
	if keys := p.cfg.Keys; keys != nil {
		r.revision.Store(keys.Revision)
		r.identity, err = peer.NewIdentity(keys.Own, keys.Secret, nil, r)
	}
	return r, err
}

// MemberOf implements [peer.Roster].
func (r *roster) MemberOf(key ed25519.PublicKey) string {
	s := r.replica.State()
	if _, is := r.chain(s); !is {
		return ""
	}
	if m, is := s.MemberByKey(key); is {
		return m.Name
	}
	return ""
}

// IsInvited implements [peer.Roster].
func (r *roster) IsInvited(key ed25519.PublicKey) bool {
	s := r.replica.State()
	_, is := s.InvitationByKey(key)
	_, genuine := r.chain(s)
	return is && genuine || !r.raft.status().started // a node that starts tells a machine to wait
}

// NewestKey implements [peer.Roster].
func (r *roster) NewestKey() ed25519.PublicKey {
	if newest, closed := r.chain(r.replica.State()); closed && newest.Revision >= r.revision.Load() {
		return newest.Public
	}
	return nil
}

// chain returns the row of the cluster key, if it is genuine. While the ports were open,
// strangers could write: a node that has seen no genuine row yet believes only one that was
// made with the key which it has, or with one that follows it. Without such a row, none of the
// state lets anybody in.
func (r *roster) chain(s *fsm.State) (*fsm.KeyChain, bool) {
	newest, closed := s.NewestKey()
	if !closed || r.self.identity().Trusted {
		return newest, closed
	}
	if _, err := openVault(r.identity.ClusterKey(), newest.Vault); err == nil {
		return newest, true
	}
	return newest, r.identity.LeadsTo(newest.Public, newest.Links)
}

// isEnrolled reports whether the state has this node's key.
func (r *roster) isEnrolled(s *fsm.State) bool {
	me, known := s.Members.Get(r.cfg.Name)
	return known && bytes.Equal(me.Key, r.identity.Public())
}

// introduce returns what this node says of itself to be a member.
func (r *roster) introduce() fsm.NewMember {
	n := fsm.NewMember{Node: r.cfg.Name, Key: r.identity.Public(), SealKey: r.identity.SealKey()}
	n.Signature = r.identity.Sign(n.Signed())
	n.ClusterKey, _ = r.identity.ClusterKey().SealFor(n.SealKey) // the command refuses one without
	return n
}

// linkSavedKey gives links to the key that this node has started with, if its state is older.
func (r *roster) linkSavedKey() {
	r.adopting <- struct{}{}
	defer func() { <-r.adopting }()
	key := ClusterKey{r.identity.ClusterKey(), r.revision.Load()}
	if links := r.linksTo(key); links != nil {
		if err := r.identity.Renew(key.Secret, links); err != nil {
			r.log.Warn("cannot renew this node's certificate; nodes with an older cluster key may reject it", "error", err)
		}
	}
}

// linksTo returns the links for a cluster key that is newer than this node's state, or nil.
// Without them, a voter that has not heard of this node would not elect it. The newest link is
// not in the state yet, but the node has both keys and can make it.
func (r *roster) linksTo(key ClusterKey) [][]byte {
	s := r.replica.State()
	known, closed := r.chain(s)
	me, enrolled := s.Members.Get(r.cfg.Name)
	if !closed || !enrolled || known.Revision > key.Revision {
		return nil
	}
	if bytes.Equal(known.Public, key.Secret.Public()) {
		return known.Links
	}
	before, err := r.identity.Unseal(me.ClusterKey)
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
func (r *roster) adopt(key ClusterKey, links [][]byte) error {
	r.adopting <- struct{}{}
	defer func() { <-r.adopting }()
	if key.Revision < r.revision.Load() {
		return nil
	}
	if err := r.identity.Renew(key.Secret, links); err != nil {
		return err
	}
	r.revision.Store(key.Revision)
	return r.cfg.Keys.Save(key)
}

// stateKey returns the cluster key of this node's state, also if the node has a newer one. A node saves a rotated key
// as soon as it has applied the rotation, but after a restart it applies only the entries that its log knows to be
// committed. Without a quorum it stays there, and finds the older key in its own row.
func (r *roster) stateKey(ctx context.Context) (peer.Secret, *fsm.KeyChain, error) {
	for {
		s := r.replica.State()
		newest, genuine := r.chain(s)
		if genuine {
			key := r.identity.ClusterKey()
			if !key.Public().Equal(ed25519.PublicKey(newest.Public)) && r.isEnrolled(s) {
				me, _ := s.Members.Get(r.cfg.Name)
				key, _ = r.identity.Unseal(me.ClusterKey) // checked below
			}
			if key.Public().Equal(ed25519.PublicKey(newest.Public)) {
				return key, newest, nil
			}
		}

		if !async.Sleep(ctx, retryWaitMin) {
			return peer.Secret{}, nil, ctx.Err()
		}
	}
}

// newestKey returns the cluster key of this node's state, for which keepKeys may need a
// moment.
func (r *roster) newestKey(ctx context.Context) (ClusterKey, *fsm.State, error) {
	for {
		s := r.replica.State()
		newest, closed := r.chain(s)
		if key := r.identity.ClusterKey(); closed && key.Public().Equal(ed25519.PublicKey(newest.Public)) {
			return ClusterKey{key, newest.Revision}, s, nil
		}
		if !async.Sleep(ctx, retryWaitMin) {
			return ClusterKey{}, s, ctx.Err()
		}
	}
}
