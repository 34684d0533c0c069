package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
)

// vault is what all members know beside the cluster key, in whose row it lies. It goes
// along when that key is renewed.
type vault struct {
	Authority keptAuthority `json:"authority"`
	// Data are the keys that secrets were ever sealed with, by name: backups need the old
	// ones. A removed member does not get the newest.
	Data   map[string][]byte `json:"data"`
	Newest string            `json:"newest"`
}

const vaultUse = "vault"

func newVault(now time.Time) (v vault, err error) {
	v.Authority, err = newAuthority(now)
	v.addDataKey()
	return v, err
}

func (v *vault) addDataKey() {
	key := peer.NewSecret()
	if v.Data == nil {
		v.Data = map[string][]byte{}
	}
	v.Newest = key.Name()
	v.Data[v.Newest] = key[:]
}

func (v *vault) seal(key peer.Secret) ([]byte, error) {
	b, err := json.Marshal(v)
	return key.SealData(vaultUse, b), err
}

func openVault(key peer.Secret, sealed []byte) (v vault, err error) {
	b, err := key.OpenData(vaultUse, sealed)
	if err != nil {
		return v, err
	}
	return v, json.Unmarshal(b, &v)
}

// secrets seals and opens what the vault has the keys for.
type secrets struct{ *keyring }

// vault returns that of this node's state, and the revision of the cluster key that it was
// sealed with. It waits until the node has joined.
func (sc *secrets) vault(ctx context.Context) (v vault, revision uint64, err error) {
	if !sc.Closed() {
		return v, 0, errNoVault()
	}
	key, s, err := sc.roster.newestKey(ctx)
	if err != nil {
		return v, 0, err
	}
	newest, _ := s.NewestKey()
	v, err = openVault(key.Secret, newest.Vault)
	return v, newest.Revision, err
}

func errNoVault() error {
	return fsm.Errorf(fsm.Conflict, "", "", "the cluster has no cluster key, so it cannot store secrets or issue certificates").WithHint("see docs/security.md for how to secure the cluster")
}

// SealSecret returns the command that gives a secret a value.
func (sc *secrets) SealSecret(ctx context.Context, name string, value []byte) (fsm.PutSecret, error) {
	v, _, err := sc.vault(ctx)
	if err != nil {
		return fsm.PutSecret{}, err
	}
	return fsm.PutSecret{Secret: name, Key: v.Newest, Sealed: peer.Secret(v.Data[v.Newest]).SealData("secret "+name, value)}, nil
}

// DigestSecret returns a keyed hash of a secret's name and value, which may be stored in the log. All nodes return the same
// one until the cluster key is renewed.
func (sc *secrets) DigestSecret(ctx context.Context, name string, value []byte) (string, error) {
	v, _, err := sc.vault(ctx)
	if err != nil {
		return "", err
	}
	return peer.Secret(v.Data[v.Newest]).DigestData(append([]byte(name+"\x00"), value...)), nil
}

// OpenSecret returns the value of a secret. It needs no quorum for one that this node's state has.
func (sc *secrets) OpenSecret(ctx context.Context, s *fsm.Secret) ([]byte, error) {
	if !sc.Closed() {
		return nil, errNoVault()
	}
	clusterKey, chain, err := sc.roster.stateKey(ctx)
	if err != nil {
		return nil, err
	}
	v, err := openVault(clusterKey, chain.Vault)
	if err != nil {
		return nil, err
	}
	return v.openSecret(s)
}

func (v *vault) openSecret(s *fsm.Secret) ([]byte, error) {
	key, has := v.Data[s.Key]
	if !has || len(key) != len(peer.Secret{}) {
		return nil, fsm.Errorf(fsm.Unavailable, "secret", s.Name, "was encrypted by another cluster").WithHint("set it again: paceline secret set %s < FILE", s.Name)
	}
	return peer.Secret(key).OpenData("secret "+s.Name, s.Sealed)
}

// Authority returns the cluster's. It waits until this node has joined a closed cluster.
func (sc *secrets) Authority(ctx context.Context) (*Authority, error) {
	v, revision, err := sc.vault(ctx)
	if err != nil {
		return nil, err
	}
	a, err := v.Authority.open()
	if err != nil {
		return nil, err
	}
	a.Revision = revision
	return a, nil
}

// NewRecoveryKey returns a key that opens the secrets of all snapshots that are saved from now
// on, also in another cluster. It is kept nowhere.
func (sc *secrets) NewRecoveryKey(ctx context.Context, replace bool) (string, error) {
	key := peer.NewSecret()
	err := sc.updateKeyChain(ctx, func(now *fsm.KeyChain, _ peer.Secret, cmd *fsm.UpdateKeyChain) error {
		if len(now.Recovery) > 0 && !replace {
			return fsm.Errorf(fsm.Conflict, "", "", "the recovery key already exists, and also covers later snapshots").
				WithHint("if it is lost, create a new one with --replace; existing snapshots still need the old key")
		}
		cmd.Recovery = key.SealKey()
		return nil
	})
	return key.RecoveryText(), err
}

// SetRecoveryKey sets the public half of a recovery key that the caller has made. It never replaces another key.
func (sc *secrets) SetRecoveryKey(ctx context.Context, public []byte) error {
	if _, err := peer.SealTo(public, "", nil); err != nil {
		return fsm.Errorf(fsm.Invalid, "", "", "publicKey is not the public half of a recovery key")
	}

	return sc.updateKeyChain(ctx, func(now *fsm.KeyChain, _ peer.Secret, cmd *fsm.UpdateKeyChain) error {
		if len(now.Recovery) > 0 && !bytes.Equal(now.Recovery, public) {
			return fsm.Errorf(fsm.Conflict, "", "", "the cluster already has another recovery key")
		}
		cmd.Recovery = public
		return nil
	})
}

// updateKeyChain changes the row of the cluster key without changing that key. change is called
// again when the row was another one than this node knew.
func (sc *secrets) updateKeyChain(ctx context.Context, change func(now *fsm.KeyChain, key peer.Secret, cmd *fsm.UpdateKeyChain) error) error {
	const tries = 5
	for try := 1; ; try++ {
		if !sc.Closed() {
			return errNoVault()
		}
		key, s, err := sc.roster.newestKey(ctx)
		if err != nil {
			return err
		}
		now, _ := s.NewestKey()
		cmd := fsm.UpdateKeyChain{Replaces: now.Revision}
		if err := change(now, key.Secret, &cmd); err != nil {
			return err
		}
		_, err = sc.writes.Propose(fsm.WithRequestID(ctx, ""), cmd)
		if fsm.KindOf(err) != fsm.Conflict || try == tries {
			return err
		}
	}
}
