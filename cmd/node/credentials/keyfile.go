package credentials

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/sys/durable"
	"github.com/pacelinehq/paceline/internal/sys/fileowner"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
)

// userKey returns the key of all nodes that this user runs on this machine.
func userKey() (*peer.Secret, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return nil, err
	}
	file := filepath.Join(dir, "paceline", "cluster.key")
	if _, err := MakeKeyFile(file); err != nil {
		return nil, err
	}
	return readKeyFile(file)
}

// MakeKeyFile writes a new cluster key to a file that only this user can read, unless
// the file exists. Nobody ever sees half of it.
func MakeKeyFile(path string) (made bool, err error) {
	if _, err := os.Lstat(path); err == nil {
		return false, nil
	}
	cannot := func(err error) error {
		return fsm.Errorf(fsm.Unavailable, "cluster key", path, "cannot be written: %v", err).
			WithHint("check that the directory is writable and the disk is not full")
	}
	if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return false, cannot(err)
	}

	err = userfile.Write(path, userfile.New, []byte(peer.NewSecret().Text()+"\n"))
	switch {
	case errors.Is(err, fs.ErrExist):
		return false, nil
	case err != nil:
		return false, cannot(err)
	}
	return true, nil
}

// readKeyFile reads a key from a file that no stranger can read or could have written.
func readKeyFile(path string) (*peer.Secret, error) {
	refuse := func(format string, args ...any) *fsm.Error {
		return fsm.Errorf(fsm.Invalid, "cluster key", path, format, args...)
	}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, refuse("does not exist").WithHint("run `paceline keygen %s` once, and copy the file to every node", path)
	}
	if err != nil {
		return nil, refuse("cannot be read: %v", err)
	}
	if info.Mode()&0o027 != 0 {
		return nil, refuse("is accessible by other users (mode %04o)", info.Mode().Perm()).
			WithHint("run `chmod 600 %s`; mounted secrets need mode 0440", path)
	}
	uid, _, hasOwner := fileowner.Of(info)
	if hasOwner && uid != 0 && uid != os.Getuid() {
		return nil, refuse("is owned by another user (uid %d)", uid).WithHint("run `chown %d %s`", os.Getuid(), path)
	}
	text, err := textfile.ReadKeyFile(path, textfile.MaxKeyFile)
	if err != nil {
		return nil, refuse("cannot be read: %s", textfile.Reason(err))
	}
	key, err := peer.ParseKey(string(text))
	if err != nil {
		return nil, refuse("%v", err)
	}
	return &key, nil
}
