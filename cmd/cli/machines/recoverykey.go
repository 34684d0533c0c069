package machines

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/sys/durable"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
)

// saveRecoveryKey saves a new recovery key beside the login, and then gives the cluster its public half. It returns the path of the
// cluster's key, or "" if this computer lacks it. A cluster without a key never gets an earlier one, which reset-access may have revoked.
func (o *Operator) saveRecoveryKey(ctx context.Context, login *logins.Login) (string, error) {
	o.notef("saving the recovery key")
	pathFor := func(id []byte) string {
		sum := sha256.Sum256(id)
		return filepath.Join(o.Logins.Dir(), fmt.Sprintf("%s.%x.recovery-key", login.Name, sum[:4]))
	}

	pending := pathFor([]byte(login.Cluster)) + ".pending"
	err := writeRecoveryKey(pending, peer.NewSecret())
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	isMade := err == nil

	key, err := o.offerRecoveryKey(ctx, pending)
	switch {
	case err == nil:
		final := pathFor(key.SealKey())
		if err := writeRecoveryKey(final, key); err != nil && !errors.Is(err, fs.ErrExist) {
			return "", err
		}
		return final, os.Remove(pending)
	case client.CodeOf(err) != fsm.Conflict:
		return "", err
	case isMade: // an older one may open backups
		if err := os.Remove(pending); err != nil {
			return "", err
		}
	}
	return o.findRecoveryKey(ctx, login)
}

func writeRecoveryKey(file string, key peer.Secret) error {
	return userfile.Write(file, userfile.New, []byte(key.RecoveryText()+"\n"))
}

// findRecoveryKey returns the path of the saved key that a cluster has, or "". The cluster must have a key, so that no offer changes it.
func (o *Operator) findRecoveryKey(ctx context.Context, login *logins.Login) (string, error) {
	names, _ := fs.Glob(os.DirFS(o.Logins.Dir()), login.Name+".*.recovery-key") // a login's name is a valid pattern
	for _, name := range names {
		file := filepath.Join(o.Logins.Dir(), name)
		if _, err := o.offerRecoveryKey(ctx, file); client.CodeOf(err) != fsm.Conflict {
			return file, err
		}
	}

	o.notef("note: the cluster has a recovery key that is not saved beside this login")
	return "", nil
}

// RenameRecoveryKeys gives the recovery keys beside a login its new name, and returns their paths. The rest of a file's name
// identifies its key, so none replaces another.
func RenameRecoveryKeys(store logins.Store, from, to string) (paths []string, err error) {
	names, _ := fs.Glob(os.DirFS(store.Dir()), from+".*.recovery-key*") // a login's name is a valid pattern
	for _, name := range names {
		path := filepath.Join(store.Dir(), to+strings.TrimPrefix(name, from))
		if err := durable.Rename(filepath.Join(store.Dir(), name), path); err != nil { //archtest:ok the name identifies the key, so no other is replaced
			return paths, err
		}
		paths = append(paths, path)
	}
	return paths, nil
}

// offerRecoveryKey gives the cluster the public half of a file's key, and returns the key. It fails if the cluster has another key.
func (o *Operator) offerRecoveryKey(ctx context.Context, file string) (key peer.Secret, err error) {
	text, err := textfile.ReadKeyFile(file, textfile.MaxKeyFile)
	if err != nil {
		return key, err
	}
	key, err = peer.ParseRecoveryKey(strings.TrimSpace(string(text)))
	if err != nil {
		return key, failure(fsm.Invalid, "%s is not a recovery key", file)
	}
	return key, o.api.SetRecoveryKey(ctx, client.PublicRecoveryKey{PublicKey: key.SealKey()})
}
