package fsm

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"time"
)

// Member is a node admitted to the cluster. Unlike a Node, it is retained however long the machine is offline,
// until an operator removes it.
type Member struct {
	Name string `json:"name"`
	// Key is the node's public key.
	Key []byte `json:"key"`
	// SealKey is the key with which secrets are encrypted for this node.
	SealKey []byte `json:"sealKey"`
	// ClusterKey is the current cluster key, encrypted for this node.
	ClusterKey []byte    `json:"clusterKey"`
	JoinedAt   time.Time `json:"joinedAt"`
	Revision   uint64    `json:"revision"`
}

var memberTable = tableSpec[Member]{
	Name: TableMembers, Noun: "member", Key: func(m *Member) string { return m.Name },
}

func (m *Member) revision() *uint64 { return &m.Revision }

// MemberByKey returns the member that has a key.
func (s *State) MemberByKey(key []byte) (*Member, bool) {
	return find(&s.Members, func(m *Member) bool { return bytes.Equal(m.Key, key) })
}

// KeyChain is the public side of the cluster key: one row in a closed cluster.
type KeyChain struct {
	// Public is that of the newest cluster key.
	Public []byte `json:"public"`
	// Vault is what all members know, sealed with the cluster key: the keys of the
	// certificate authority and of the secrets.
	Vault []byte `json:"vault,omitempty"`
	// DataKey names the key in the vault that new secrets are sealed with.
	DataKey string `json:"dataKey,omitempty"`
	// Links are certificates, the newest first. Each says of one cluster key that it
	// follows the one before.
	Links [][]byte `json:"links,omitempty"`
	// Recovery is what the keys of secrets are sealed with in saved snapshots, for the owner of
	// the recovery key.
	Recovery []byte `json:"recovery,omitempty"`
	// Exposed says that strangers have seen what was encrypted with the key, while the
	// cluster was being closed. The leader renews it.
	Exposed  bool   `json:"exposed,omitempty"`
	Revision uint64 `json:"revision"`
}

// maxLinks is how many renewals of the cluster key a node may be behind and still
// recognise nodes that it does not know.
const maxLinks = 16

var keyChainTable = tableSpec[KeyChain]{
	Name: TableKeyChain, Noun: "cluster key", Key: func(*KeyChain) string { return clusterKey },
}

func (k *KeyChain) revision() *uint64 { return &k.Revision }

// NewestKey returns the public side of the newest cluster key, and false for an open
// cluster.
func (s *State) NewestKey() (*KeyChain, bool) { return s.KeyChains.Get(clusterKey) }

// LetsIn reports whether a row lets a node or a client in, or keeps a secret.
func (s *State) LetsIn() bool {
	return s.KeyChains.Len()+s.Members.Len()+s.Invitations.Len()+s.Tokens.Len()+s.Secrets.Len()+s.Certificates.Len()+s.ACMESettings.Len() > 0
}

// CloseCluster gives a cluster its first key. It changes nothing when there is one that it
// does not replace, so that every leader may propose it.
type CloseCluster struct {
	// Key is the public half of the founders' cluster key.
	Key []byte `json:"key"`
	// KeyFile says that the founders have that key from a file. Machines that have the
	// file, too, are invited without end.
	KeyFile bool `json:"keyFile,omitempty"`
	// Vault and DataKey become those of [KeyChain].
	Vault   []byte `json:"vault"`
	DataKey string `json:"dataKey"`
	// Purge also removes all else that lets somebody in: it was written while everybody could
	// write. Replaces is then the revision of the key that the state has, 0 for none. They are
	// used from [LevelAudit] on.
	Purge    bool   `json:"purge,omitempty"`
	Replaces uint64 `json:"replaces,omitempty"`
}

// Name implements [Command].
func (CloseCluster) Name() string { return "CloseCluster" }

// Apply implements [Command]; its value is the [*KeyChain] in force.
func (c CloseCluster) Apply(tx *Tx) (any, error) {
	if have, closed := tx.NewestKey(); closed && (!c.Purge || have.Revision != c.Replaces) {
		return have, nil
	}
	if len(c.Key) != ed25519.PublicKeySize {
		return nil, Errorf(Invalid, "cluster key", "", "must have %d bytes", ed25519.PublicKeySize)
	}
	if c.Purge {
		tx.delPrefix(&tx.State.Members, "")
		tx.delPrefix(&tx.State.Invitations, "")
		tx.delPrefix(&tx.State.Tokens, "")
		tx.delPrefix(&tx.State.Secrets, "")
		tx.delPrefix(&tx.State.heldSecrets, "")
		tx.delPrefix(&tx.State.BackupSchedules, "")
		tx.delPrefix(&tx.State.NodePools, "")
		tx.delPrefix(&tx.State.PoolMachines, "")
		tx.purgeNotifiers()
		tx.purgeCertificates()
		// Anybody could have written what only admins may. The kinds above keep the order that audit records have.
		tx.deleteResources((*kind).isForAdmins, "")
	}
	if c.KeyFile {
		tx.put(&tx.State.Invitations, &Invitation{ID: KeyFileInvitation, Key: c.Key, CreatedAt: tx.Meta.Time})
	}
	return tx.put(&tx.State.KeyChains, &KeyChain{Public: c.Key, Vault: c.Vault, DataKey: c.DataKey, Exposed: c.Purge}), nil
}

// NewMember is what a node says of itself when it comes in.
type NewMember struct {
	Node    string `json:"node"`
	Key     []byte `json:"key"`
	SealKey []byte `json:"sealKey"`
	// ClusterKey is the newest cluster key, sealed with SealKey.
	ClusterKey []byte `json:"clusterKey"`
	// Signature is by the newest cluster key, or by an invitation. A node that is being
	// removed could otherwise add a member after the renewal of the key.
	Signature []byte `json:"signature"`
}

// Signed returns what the signature is for.
func (m NewMember) Signed() []byte {
	return slices.Concat([]byte("member "), []byte(m.Node), []byte{0}, m.Key, m.SealKey)
}

// AdmitMember records the keys of a node that has the newest cluster key. A machine that
// was set up anew under its old name has new ones.
type AdmitMember struct {
	NewMember
}

// Name implements [Command].
func (AdmitMember) Name() string { return "AdmitMember" }

// Apply implements [Command]; its value is the [*Member].
func (c AdmitMember) Apply(tx *Tx) (any, error) {
	if err := tx.checkSignature(c.Signed(), c.Signature); err != nil {
		return nil, err
	}
	if err := tx.checkMachineName(c.NewMember, nil); err != nil {
		return nil, err
	}
	return tx.admit(c.NewMember)
}

// checkSignature refuses what was not signed with the newest cluster key.
func (tx *Tx) checkSignature(signed, signature []byte) error {
	newest, closed := tx.NewestKey()
	if !closed || len(newest.Public) != ed25519.PublicKeySize || !ed25519.Verify(newest.Public, signed, signature) {
		return Errorf(Unavailable, "cluster key", "", "was renewed meanwhile").WithHint("retry")
	}
	return nil
}

func (tx *Tx) admit(n NewMember) (*Member, error) {
	var f fieldErrors
	f.name("node", n.Node)
	f.check(len(n.Key) == 32, "key", "must have 32 bytes")
	f.check(len(n.SealKey) == 32, "sealKey", "must have 32 bytes")
	f.check(len(n.ClusterKey) > 0, "clusterKey", "is required")
	if err := f.err("member", n.Node); err != nil {
		return nil, err
	}
	if twin, has := tx.MemberByKey(n.Key); has && twin.Name != n.Node {
		return nil, Errorf(Conflict, "member", n.Node, "has the key of node %s", twin.Name).
			WithHint("a copied data directory cannot be a second node: empty it, and let the node join")
	}
	if have, is := tx.Members.Get(n.Node); is && bytes.Equal(have.Key, n.Key) && bytes.Equal(have.SealKey, n.SealKey) {
		return have, nil
	}
	return tx.put(&tx.State.Members, &Member{Name: n.Node, Key: n.Key, SealKey: n.SealKey, ClusterKey: n.ClusterKey, JoinedAt: tx.Meta.Time}), nil
}

// RenewClusterKey replaces the cluster key, and takes a member out that must not have
// the new one. Invitations made before are void, because that member may know them. The
// founders' key file stays one, until a person revokes it.
type RenewClusterKey struct {
	// Remove is the member that goes, "" for none.
	Remove string `json:"remove,omitempty"`
	// Before is the public half of the key that is replaced, as the proposer knows it.
	Before []byte `json:"before"`
	Public []byte `json:"public"`
	Link   []byte `json:"link"`
	// Sealed has the new key for each remaining member, sealed with its SealKey.
	Sealed map[string][]byte `json:"sealed"`
	// SealKeys is the digest of the keys that were used for it; see [State.SealKeys].
	// Without it, members that are missing in Sealed are taken out as well.
	SealKeys string `json:"sealKeys,omitempty"`
	// Vault is that of before, with a new data key, sealed with the new cluster key.
	Vault   []byte `json:"vault"`
	DataKey string `json:"dataKey"`
	// Replaces is the revision of the row that Vault was made from, from [LevelAudit] on.
	Replaces uint64 `json:"replaces,omitempty"`
	// Reset also revokes all tokens, the founders' key file and the recovery key. From [LevelSafeguards] on it has the
	// keys of session cookies, of the ACME accounts and of their certificates replaced.
	Reset bool `json:"reset,omitempty"`
	// SparesInvitations refuses the renewal while it would void an invitation that is still needed.
	SparesInvitations bool `json:"sparesInvitations,omitempty"`
}

// Name implements [Command].
func (RenewClusterKey) Name() string { return "RenewClusterKey" }

// SealKeys is a digest of the members except one, and of what secrets for them are
// sealed with.
func (s *State) SealKeys(but string) string {
	h := sha256.New()
	for name, m := range s.Members.All() {
		if name != but {
			h.Write(append([]byte(name+"\x00"), m.SealKey...))
		}
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// Apply implements [Command]; it has no value.
func (c RenewClusterKey) Apply(tx *Tx) (any, error) {
	before, closed := tx.NewestKey()
	if !closed {
		return nil, Errorf(Conflict, "cluster", "", "has no key")
	}
	if !bytes.Equal(before.Public, c.Before) || c.Replaces != 0 && c.Replaces != before.Revision || c.SealKeys != "" && c.SealKeys != tx.SealKeys(c.Remove) {
		return nil, Errorf(Conflict, "cluster key", "", "cannot be renewed: it or the members have changed meanwhile").WithHint("retry")
	}
	if c.SparesInvitations && tx.HasOpenInvitation(tx.Meta.Time) {
		return nil, Errorf(Conflict, "cluster key", "", "cannot be renewed while an invitation is open")
	}

	tx.setKeyRenewalOwed(time.Time{})
	for _, m := range collect(tx.Members.All()) {
		if m.Name == c.Remove || c.Sealed[m.Name] == nil {
			tx.del(&tx.State.Members, m.Name)
			continue
		}
		tx.edit(&tx.State.Members, m, func(m *Member) { m.ClusterKey = c.Sealed[m.Name] })
	}
	links := append([][]byte{c.Link}, before.Links...)
	next := &KeyChain{Public: c.Public, Vault: c.Vault, DataKey: c.DataKey, Links: links[:min(len(links), maxLinks)], Recovery: before.Recovery}
	if c.Reset {
		next.Recovery = nil
	}
	tx.put(&tx.State.KeyChains, next)
	tx.dropInvitations(func(i *Invitation) bool { return c.Reset || i.ID != KeyFileInvitation })
	if c.Reset {
		tx.resetAccess()
	}
	return nil, nil
}

// UpdateKeyChain changes what lies beside the cluster key.
type UpdateKeyChain struct {
	// Replaces is the revision of the row as the proposer knows it.
	Replaces uint64 `json:"replaces"`
	// Recovery and Vault become those of [KeyChain]; without them they stay.
	Recovery []byte `json:"recovery,omitempty"`
	Vault    []byte `json:"vault,omitempty"`
}

// Name implements [Command].
func (UpdateKeyChain) Name() string { return "UpdateKeyChain" }

// Apply implements [Command]; it has no value.
func (c UpdateKeyChain) Apply(tx *Tx) (any, error) {
	have, closed := tx.NewestKey()
	if !closed || have.Revision != c.Replaces {
		return nil, Errorf(Conflict, "cluster key", "", "was renewed meanwhile").WithHint("retry")
	}
	tx.edit(&tx.State.KeyChains, have, func(k *KeyChain) {
		if len(c.Recovery) > 0 {
			k.Recovery = c.Recovery
		}
		if len(c.Vault) > 0 {
			k.Vault = c.Vault
		}
	})
	return nil, nil
}
