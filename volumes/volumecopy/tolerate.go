//go:build linux

package volumecopy

import (
	"errors"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// attributeError refuses an attribute that a file can do without. A move fails on it, because its source can be
// changed; that of a backup cannot.
type attributeError struct {
	error
	drop func(*entry)
}

// Unwrap returns the refusal.
func (e *attributeError) Unwrap() error { return e.error }

// setAttributes leaves out what cannot be set, if the pass tolerates that.
func (p *pass) setAttributes(node *inode, path string, e *entry) error {
	const droppable = 4 // extended attributes, the time, the owner, and the setuid and setgid bits
	for dropped := 0; ; dropped++ {
		err := node.setAttributes(path, e)
		refusal, isDroppable := errors.AsType[*attributeError](err)
		if !isDroppable || p.tolerate == nil || dropped == droppable {
			return err
		}

		refusal.drop(e)
		problem := refusal.error
		if errno, isErrno := errors.AsType[unix.Errno](problem); isErrno {
			problem = errRefused(path, "has extended attributes that the target cannot store: "+errno.Error(), "choose another file system")
		}
		p.tolerate(problem)
	}
}

func giveToCurrentUser(e *entry) {
	e.Owner = Owner{UID: uint32(os.Geteuid()), GID: uint32(os.Getegid())}
	if e.kind() != unix.S_IFDIR {
		dropSetIDBits(e)
	}
}

func dropSetIDBits(e *entry) { e.Mode &^= setIDBits }

// isUnstorable reports whether extended attributes would fail again. ext4 reports large values as a full disk.
func isUnstorable(err error) bool {
	errno, _ := errors.AsType[unix.Errno](err)
	return slices.Contains([]unix.Errno{unix.ENOSPC, unix.E2BIG, unix.ERANGE, unix.EINVAL, unix.EPERM, unix.EACCES}, errno)
}

// dropXattrs leaves a file with an ACL to its owner, because the mode alone may grant more than the ACL did.
func dropXattrs(e *entry) {
	if slices.ContainsFunc(e.Xattrs, func(x xattr) bool { return strings.HasSuffix(string(x.Name), "posix_acl_access") }) {
		e.Mode &^= 0o077
	}
	e.Xattrs = nil
}
