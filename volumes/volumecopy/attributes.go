//go:build linux

package volumecopy

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const setIDBits = unix.S_ISUID | unix.S_ISGID

// takeOver makes a file of the copy this process's own, and writable. Then no capability is needed to change it:
// a node that is root may have CAP_CHOWN but not CAP_FOWNER, and any other node has neither.
func (n *inode) takeOver() error {
	if err := n.refresh(); err != nil {
		return err
	}
	if err := n.setOwner(Owner{UID: uint32(os.Geteuid()), GID: uint32(os.Getegid())}); err != nil {
		return err
	}

	if n.kind() == unix.S_IFDIR {
		return n.chmod(0o700)
	}
	return n.chmod(0o600)
}

func (n *inode) owner() Owner { return Owner{UID: n.stat.Uid, GID: n.stat.Gid} }

func (n *inode) setOwner(o Owner) error {
	if n.owner() == o {
		return nil
	}
	if err := unix.Fchownat(n.fd, "", int(o.UID), int(o.GID), unix.AT_EMPTY_PATH); err != nil {
		return err
	}
	return n.refresh()
}

func (n *inode) hasPermissions(permissions uint32) bool {
	return n.kind() == unix.S_IFLNK || n.stat.Mode&^unix.S_IFMT == permissions
}

func (n *inode) chmod(permissions uint32) error {
	if n.hasPermissions(permissions) {
		return nil
	}
	if err := unix.Chmod(n.procPath(), permissions); err != nil {
		return err
	}
	return n.refresh()
}

func (n *inode) setModified(e *entry) error {
	modified, err := unix.TimeToTimespec(time.Unix(e.Seconds, e.Nanos))
	if err != nil {
		return err
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, n.procPath(), []unix.Timespec{{Nsec: unix.UTIME_OMIT}, modified}, 0)
}

// hasAttributes reports whether a file has the owner, mode, time and extended attributes of an entry.
func (n *inode) hasAttributes(e *entry) bool {
	seconds, nanos := n.stat.Mtim.Unix()
	if n.owner() != e.Owner || !n.hasPermissions(e.permissions()) || seconds != e.Seconds || nanos != e.Nanos {
		return false
	}

	xattrs, err := n.xattrs()
	return err == nil && equalXattrs(xattrs, e.Xattrs)
}

// setAttributes gives a file of the copy the attributes of an entry, and checks that they have taken effect.
func (n *inode) setAttributes(path string, e *entry) error {
	if err := n.refresh(); err != nil {
		return err
	}
	if n.hasAttributes(e) {
		return nil
	}
	if err := n.takeOver(); err != nil {
		return err
	}

	err := n.setXattrs(e.Xattrs)
	if errors.Is(err, unix.ENOTSUP) {
		refusal := errRefused(path, "has extended attributes, which the target's file system does not support", "remove them, or choose another node")
		return &attributeError{refusal, dropXattrs}
	}
	if isUnstorable(err) {
		return &attributeError{err, dropXattrs}
	}
	if err != nil {
		return err
	}

	if err := n.setModified(e); err != nil {
		return err
	}
	if err := n.refresh(); err != nil {
		return err
	}
	if seconds, _ := n.stat.Mtim.Unix(); seconds != e.Seconds {
		refusal := errRefused(path, "has a modification time that the target cannot store", "set another: touch")
		return &attributeError{refusal, func(e *entry) { e.Seconds = seconds }}
	}
	return n.setOwnerAndMode(path, e)
}

// setOwnerAndMode gives the file away as late as possible. The setuid and setgid bits of a file come last: chown
// clears them, and before it they would grant this process's rights.
func (n *inode) setOwnerAndMode(path string, e *entry) error {
	early := e.permissions()
	if e.kind() != unix.S_IFDIR {
		early &^= setIDBits
	}
	if err := n.chmod(early); err != nil && !errors.Is(err, unix.EPERM) {
		return err
	}

	err := n.setOwner(e.Owner)
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EINVAL) || (err == nil && n.owner() != e.Owner) {
		problem := fmt.Sprintf("belongs to %d:%d, which the target node cannot set", e.UID, e.GID)
		refusal := errRefused(path, problem, "chown it to the instance's user, or run that node as root with CAP_CHOWN")
		return &attributeError{refusal, giveToCurrentUser}
	}
	if err != nil {
		return err
	}

	if err := n.chmod(e.permissions()); err != nil && !errors.Is(err, unix.EPERM) {
		return err
	}
	if n.hasPermissions(e.permissions()) {
		return nil
	}

	problem := fmt.Sprintf("has mode %04o, which the target node cannot set", e.permissions())
	if e.Mode&setIDBits == 0 {
		return errRefused(path, problem, "choose a node with another file system")
	}
	return &attributeError{errRefused(path, problem, "remove the setuid and setgid bits: chmod ug-s"), dropSetIDBits}
}
