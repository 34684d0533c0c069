package cluster

import (
	"context"
	"encoding/json"
	"io"
	"maps"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
)

// recoveryUse is what the keys in a saved snapshot are sealed for.
const recoveryUse = "paceline recovery"

// backups saves and restores the state of the whole cluster.
type backups struct {
	*secrets
	reads strongReader
}

// SaveSnapshot writes a state with every write that was acknowledged before the call. If there
// is a recovery key, it opens the secrets.
func (b *backups) SaveSnapshot(ctx context.Context, w io.Writer) error {
	s, err := b.reads.StrongState(ctx)
	if err != nil {
		return err
	}
	saved, err := b.StateToSave(ctx, s)
	if err != nil {
		return err
	}
	return saved.WriteSnapshot(w)
}

// StateToSave returns what a snapshot has of a state. The keys of its secrets are sealed to its recovery key, if it has one.
func (b *backups) StateToSave(ctx context.Context, s *fsm.State) (*fsm.State, error) {
	newest, closed := s.NewestKey()
	if !closed || len(newest.Recovery) == 0 {
		return s.ForBackup(nil), nil
	}
	v, _, err := b.vault(ctx)
	if err != nil {
		return nil, err
	}
	keys, err := json.Marshal(v.Data)
	if err != nil {
		return nil, err
	}
	sealed, err := peer.SealTo(newest.Recovery, recoveryUse, keys)
	if err != nil {
		return nil, err
	}
	return s.ForBackup(&fsm.KeyChain{Recovery: newest.Recovery, Vault: sealed}), nil
}

// RestoreSnapshot checks a snapshot and replaces the state of the whole cluster
// by it. [fsm.CommitRestore] says what the cluster keeps. It works on every node.
// When it fails the state is unchanged, unless the error is [fsm.UnknownOutcome]. A recovery
// key opens the secrets of another cluster; it may be "".
func (b *backups) RestoreSnapshot(ctx context.Context, r io.Reader, recovery string) error {
	s, err := fsm.ReadSnapshot(io.LimitReader(r, maxSnapshot))
	if err != nil {
		return err
	}
	_, err = b.RestoreState(ctx, s, recovery, func(c fsm.CommitRestore) fsm.Command { return c })
	return err
}

// RestoreState is RestoreSnapshot for a state that was read already. commit returns the last command, which must
// apply the given one.
func (b *backups) RestoreState(ctx context.Context, s *fsm.State, recovery string, commit func(fsm.CommitRestore) fsm.Command) (fsm.Result, error) {
	if err := b.restorable(ctx, s); err != nil {
		return fsm.Result{}, err
	}
	if recovery != "" {
		if err := b.recoverKeys(ctx, s, recovery); err != nil {
			return fsm.Result{}, err
		}
	}
	b.log.Warn("restoring a snapshot", "index", s.Index(), "taken", s.Time())
	// The request id stands for the whole restore, so only the last command has it.
	part, staged := fsm.WithRequestID(ctx, ""), ""
	var res fsm.Result
	var err error
	for cmd := range s.RestoreCommands() {
		piece, isPiece := cmd.(fsm.StageRestore)
		if isPiece {
			_, err = b.writes.Propose(part, cmd)
		} else {
			res, err = b.writes.Propose(ctx, commit(cmd.(fsm.CommitRestore)))
		}
		if staged != "" && (err != nil || res.Replayed) {
			// If this fails as well, the leader drops the pieces after a while.
			_, _ = b.writes.Propose(context.WithoutCancel(part), fsm.CancelRestore{ID: staged})
		}
		if isPiece && fsm.KindOf(err) == fsm.UnknownOutcome {
			return fsm.Result{}, fsm.Errorf(fsm.Unavailable, "", "", "the snapshot was not restored: the cluster took too long to accept it").
				WithHint("the state is unchanged; restore the snapshot again")
		}
		if err != nil {
			return fsm.Result{}, err
		}
		staged = piece.ID
	}
	return res, nil
}

// restorable returns an error when some member could not restore the snapshot. It
// first waits a moment, because the feature level rises shortly after the
// last node was upgraded.
func (b *backups) restorable(ctx context.Context, s *fsm.State) error {
	ctx, cancel := context.WithTimeout(ctx, 4*b.cfg.Timing.Reconcile)
	defer cancel()
	if b.replica.waitUntil(ctx, func() bool { return b.replica.State().Level() >= s.Level() }) {
		return nil
	}
	return fsm.Errorf(fsm.Unavailable, "", "", "the snapshot cannot be restored until every node runs a version that supports it").
		WithHint("upgrade every node (`paceline node list` shows their versions) and remove any --hold-feature-level, then restore the snapshot again")
}

// savedKeys returns the keys that open the secrets of a snapshot.
func savedKeys(s *fsm.State, recovery string) (map[string][]byte, error) {
	key, err := peer.ParseRecoveryKey(recovery)
	if err != nil {
		return nil, err
	}
	row, has := s.NewestKey()
	if !has || len(row.Recovery) == 0 {
		return nil, fsm.Errorf(fsm.Invalid, "", "", "the snapshot was saved by a cluster without a recovery key").WithHint("restore it without a recovery key, then set its secrets again")
	}
	data, err := key.OpenSealed(recoveryUse, row.Vault)
	var keys map[string][]byte
	if err != nil || json.Unmarshal(data, &keys) != nil {
		return nil, fsm.Errorf(fsm.Invalid, "", "", "the recovery key does not match the key that the cluster had when the snapshot was saved")
	}
	return keys, nil
}

// OpenSavedSecret returns the value of a secret of a snapshot. It changes nothing: the cluster does not get its keys.
func (*backups) OpenSavedSecret(saved *fsm.State, recovery string, s *fsm.Secret) ([]byte, error) {
	keys, err := savedKeys(saved, recovery)
	if err != nil {
		return nil, err
	}
	return (&vault{Data: keys}).openSecret(s)
}

// recoverKeys takes the keys over that open the secrets of a snapshot.
func (b *backups) recoverKeys(ctx context.Context, s *fsm.State, recovery string) error {
	keys, err := savedKeys(s, recovery)
	if err != nil {
		return err
	}
	return b.updateKeyChain(ctx, func(now *fsm.KeyChain, clusterKey peer.Secret, cmd *fsm.UpdateKeyChain) error {
		v, err := openVault(clusterKey, now.Vault)
		if err != nil {
			return err
		}
		maps.Copy(v.Data, keys)
		cmd.Vault, err = v.seal(clusterKey)
		return err
	})
}
