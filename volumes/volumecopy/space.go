//go:build linux

package volumecopy

import (
	"context"
	"math"

	"golang.org/x/sys/unix"
)

func freeSpace(dir string) (Space, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return Space{}, err
	}

	free := Space{Bytes: int64(fs.Bavail) * int64(fs.Frsize), Inodes: int64(min(fs.Ffree, math.MaxInt64))}
	if fs.Files == 0 { // the file system allocates inodes as it needs them
		free.Inodes = math.MaxInt64
	}
	return free, nil
}

// CheckSpace fails unless the disk has the needed space and a reserve for the node.
func (r *Receiver) CheckSpace(need Space) error {
	free, err := r.cfg.Free()
	switch {
	case err != nil:
		return targetError("", err)
	case free.Bytes-need.Bytes < reserveBytes:
		const mebibyte = 1 << 20
		return errNoSpace("%d MiB are free, the copy needs at least %d MiB more, and %d MiB must stay free",
			free.Bytes/mebibyte, (need.Bytes+mebibyte-1)/mebibyte, reserveBytes/mebibyte)
	case free.Inodes-need.Inodes < reserveInodes:
		return errNoSpace("%d inodes are free, the copy needs at least %d more, and %d must stay free", free.Inodes, need.Inodes, reserveInodes)
	}
	return nil
}

// DiscardIfDiskFull empties the copy if less than half of the reserve is left, because others have used it.
func (r *Receiver) DiscardIfDiskFull(ctx context.Context) (discarded bool, err error) {
	free, err := r.cfg.Free()
	if err != nil || (free.Bytes >= reserveBytes/2 && free.Inodes >= reserveInodes/2) {
		return false, err
	}

	root, err := openRoot(r.cfg.Dir)
	if err != nil {
		return false, err
	}
	defer root.close()

	err = r.removeUnseen(ctx, &directory{node: root})
	return err == nil, err
}
