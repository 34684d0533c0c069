package volume

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// sync syncs the file system of a volume, which needs no permission for its files.
func (s *Store) sync(id Identity) error {
	dir, err := os.Open(s.DataDir(id))
	if errors.Is(err, fs.ErrPermission) { // it belongs to a container's user
		dir, err = os.Open(s.dirOf(id))
	}
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(dir.Fd())), dir.Close())
}
