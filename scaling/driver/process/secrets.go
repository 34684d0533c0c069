//go:build linux

package process

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// memoryDir keeps files off the disks, and is open to everybody.
	memoryDir = "/dev/shm"
	// runDir is in memory as well, and belongs to the nodes of a machine.
	runDir = "/run/paceline"
	// secretsLink leads from the directory of an instance to its secrets.
	secretsLink = "secrets"
	// secretsVariable names their directory to the instance.
	secretsVariable = "PACELINE_SECRETS"
)

// secretsDir returns where the secrets of instances are kept.
func secretsDir() string {
	if os.Mkdir(runDir, 0o711) == nil || unix.Access(runDir, unix.W_OK) == nil {
		return runDir
	}
	return memoryDir
}

// writeSecrets puts the files of an instance where only it can read them, and returns their
// directory; "" without any.
func (d *Driver) writeSecrets(i *instance, s driver.Spec) (dir string, err error) {
	if len(s.Files) == 0 {
		return "", nil
	}
	if dir, err = os.MkdirTemp(d.secrets, homePrefix(i.id)); err != nil {
		return "", err
	}
	// The link stands before the files: whoever clears up finds them.
	if err := os.Symlink(dir, filepath.Join(i.dir, secretsLink)); err != nil {
		return "", errors.Join(err, os.RemoveAll(dir))
	}
	u := d.cfg.user()
	for name, value := range s.Files {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, value, 0o400); err != nil { //archtest:ok the file ends with its instance
			return "", err
		}
		if !u.own() {
			if err := os.Chown(path, u.uid, u.gid); err != nil {
				return "", err
			}
		}
	}
	if !u.own() {
		err = os.Chown(dir, u.uid, u.gid)
	}
	return dir, err
}

// removeSecrets deletes the files of an instance that has ended.
func removeSecrets(i *instance) {
	dir, err := os.Readlink(filepath.Join(i.dir, secretsLink))
	if err == nil && strings.HasPrefix(filepath.Base(dir), homePrefix(i.id)) && slices.Contains([]string{memoryDir, runDir}, filepath.Dir(dir)) {
		_ = os.RemoveAll(dir)
	}
}
