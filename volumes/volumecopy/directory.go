//go:build linux

package volumecopy

import (
	"context"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"
)

// directory is a directory of the copy that a pass is in.
type directory struct {
	node *inode
	path string
	want *entry
	// seen has the hashes of the names that the source has listed in it.
	seen       map[xxh3.Uint128]struct{}
	isWritable bool
}

// makeWritable prepares the creation or removal of a name. The directory's attributes are set when the pass leaves it.
func (d *directory) makeWritable() error {
	if d.isWritable {
		return nil
	}

	d.isWritable = true
	return d.node.takeOver()
}

func (d *directory) makeReadable() error {
	if unix.Access(d.node.procPath(), unix.R_OK|unix.X_OK) == nil {
		return nil
	}
	return d.makeWritable()
}

// see records a name, and reports whether it is new.
func (d *directory) see(name string) bool {
	if d.hasSeen(name) {
		return false
	}

	d.seen[xxh3.HashString128(name)] = struct{}{}
	return true
}

func (d *directory) hasSeen(name string) bool {
	_, seen := d.seen[xxh3.HashString128(name)]
	return seen
}

// create makes an empty file, a directory, a FIFO or a symbolic link that only this process can use.
func (d *directory) create(name string, e *entry) (*inode, error) {
	if err := d.makeWritable(); err != nil {
		return nil, err
	}

	var err error
	switch e.kind() {
	case unix.S_IFDIR:
		err = unix.Mkdirat(d.node.fd, name, 0o700)
	case unix.S_IFLNK:
		err = unix.Symlinkat(string(e.Target), d.node.fd, name)
	case unix.S_IFIFO:
		err = unix.Mkfifoat(d.node.fd, name, 0o600)
	default:
		err = d.createRegular(name)
	}
	if err != nil {
		return nil, err
	}
	return d.node.child(name)
}

func (d *directory) createRegular(name string) error {
	fd, err := unix.Openat(d.node.fd, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
	if err == nil {
		closeFD(fd)
	}
	return err
}

// removeUnseen removes what the source has not listed in a directory.
func (r *Receiver) removeUnseen(ctx context.Context, d *directory) error {
	if err := d.makeReadable(); err != nil {
		return err
	}
	names, err := d.node.readNames()
	if err != nil {
		return err
	}
	defer names.close()

	kept := 0
	for {
		name, err := names.next()
		if err != nil {
			return err
		}
		if name == "" {
			break
		}

		if d.hasSeen(name) {
			kept++
		} else if err := r.remove(ctx, d, name); err != nil {
			return err
		}
	}

	if kept != len(d.seen) {
		return errRefused(d.path, "has names that the target's file system does not tell apart", "rename them, or choose another node")
	}
	return nil
}

// remove removes a name, and all below it.
func (r *Receiver) remove(ctx context.Context, d *directory, name string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := d.makeWritable(); err != nil {
		return err
	}

	node, err := d.node.child(name)
	if err != nil {
		return err
	}
	defer node.close()

	if node.kind() != unix.S_IFDIR {
		if node.stat.Nlink == 1 {
			r.forget(&node.stat)
		}
		return unix.Unlinkat(d.node.fd, name, 0)
	}

	if err := r.removeUnseen(ctx, &directory{node: node}); err != nil {
		return err
	}
	return unix.Unlinkat(d.node.fd, name, unix.AT_REMOVEDIR)
}
