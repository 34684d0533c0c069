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
	"github.com/pacelinehq/paceline/internal/sys/userfile"
)

// saveRecoveryKey saves a new recovery key beside the login, and then gives the cluster its public half. It returns the key's path,
// or "" if the cluster has another key. A key gets its final name only once the cluster uses it.
func (o *Operator) saveRecoveryKey(ctx context.Context, login *logins.Login) (string, error) {
	o.notef("saving the recovery key")
	id := sha256.Sum256([]byte(login.Cluster))
	final := filepath.Join(o.Logins.Dir(), fmt.Sprintf("%s.%x.recovery-key", login.Name, id[:4]))
	pending := final + ".pending"

	file, isMade := final, false
	if _, err := os.Lstat(final); errors.Is(err, fs.ErrNotExist) {
		err := userfile.Write(pending, userfile.New, []byte(peer.NewSecret().RecoveryText()+"\n"))
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return "", err
		}
		file, isMade = pending, err == nil
	}

	text, err := textfile.ReadKeyFile(file, textfile.MaxKeyFile)
	if err != nil {
		return "", err
	}
	key, err := peer.ParseRecoveryKey(strings.TrimSpace(string(text)))
	if err != nil {
		return "", failure(fsm.Invalid, "%s is not a recovery key", file)
	}

	err = o.api.SetRecoveryKey(ctx, client.PublicRecoveryKey{PublicKey: key.SealKey()})
	hasOther := client.CodeOf(err) == fsm.Conflict
	switch {
	case hasOther && isMade:
		return "", os.Remove(pending)
	case hasOther:
		o.notef("warning: the cluster has another recovery key than %s", file)
		return "", nil
	case err != nil || file == final:
		return file, err
	}

	if err := userfile.Write(final, userfile.New, text); err != nil {
		return "", err
	}
	return final, os.Remove(pending)
}
