package volumes

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// sync syncs the file system of a volume, which needs no permission for its files.
func (s *Store) sync(id Identity) error {
	err := syncFileSystem(s.DataDir(id))
	if errors.Is(err, fs.ErrPermission) { // it belongs to a container's user
		return syncFileSystem(s.dirOf(id))
	}
	return err
}

func syncFileSystem(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(dir.Fd())), dir.Close())
}
