package volumecopy

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"syscall"
)

// The limits of a tree.
const (
	maxFiles       = 10_000_000
	maxLinkedFiles = 1_000_000
	maxDepth       = 256
	maxPath        = 4 << 10
	maxName        = 255
	maxFileSize    = 1 << 60
)

// blockSize is the unit of comparison, and of holes.
const blockSize = 4 << 10

func alignDown(offset int64) int64 { return offset &^ (blockSize - 1) }

func alignUp(offset int64) int64 { return alignDown(offset + blockSize - 1) }

// entry describes one file of any type. Names are bytes, because JSON would change a string that is not UTF-8.
// Backups store it, so its encoding must stay readable.
type entry struct {
	// Depth is 0 for the root, which has no name.
	Depth int    `json:"d"`
	Name  []byte `json:"n,omitempty"`
	// Mode has the type and the permissions.
	Mode uint32 `json:"m"`
	Owner
	// Size is that of a regular file, and Allocated what the file takes on the disk.
	Size      int64 `json:"s,omitempty"`
	Allocated int64 `json:"a,omitempty"`
	// Seconds and Nanos are the modification time.
	Seconds int64 `json:"t"`
	Nanos   int64 `json:"tn,omitempty"`
	// Links is the number of names of the file, and Inode is the same for all of them.
	Links int64  `json:"l"`
	Inode uint64 `json:"i"`
	// Stamp is a hash of what stat reports.
	Stamp  uint64  `json:"v"`
	Target []byte  `json:"to,omitempty"`
	Xattrs []xattr `json:"x,omitempty"`
}

func (e *entry) kind() uint32 { return e.Mode & syscall.S_IFMT }

func (e *entry) permissions() uint32 { return e.Mode &^ syscall.S_IFMT }

func (e *entry) isHardLinked() bool { return e.Links > 1 && e.kind() != syscall.S_IFDIR }

// weight estimates the bytes that an entry adds to a page.
func (e *entry) weight() int { return 128 + len(e.Name) + len(e.Target) + xattrsSize(e.Xattrs) }

// validate refuses what no sender lists.
func (e *entry) validate() error {
	switch {
	case e.Depth < 0, e.Depth == 0 && (len(e.Name) > 0 || e.kind() != syscall.S_IFDIR):
		return errMalformed("the root is wrong")
	case e.Depth > 0 && !isName(string(e.Name)):
		return errMalformed("%q is not a name", shownPath(string(e.Name)))
	case e.permissions() > 0o7777, e.UID == math.MaxUint32, e.GID == math.MaxUint32:
		return errMalformed("a mode or an owner is out of range")
	case e.Size < 0, e.Size > maxFileSize, e.Allocated < 0, e.Allocated > maxFileSize, e.Nanos < 0, e.Nanos >= 1e9:
		return errMalformed("a size or a time is out of range")
	case len(e.Target) > maxPath, bytes.IndexByte(e.Target, 0) >= 0:
		return errMalformed("the target of a link is not a path")
	}
	return nil
}

// check refuses a file that is not to be recreated. A stricter rule here would refuse backups that users have.
func (e *entry) check(path string) error {
	if e.Depth > maxDepth || len(path) > maxPath {
		problem := fmt.Sprintf("is more than %d directories deep, or has a path of more than %d bytes", maxDepth, maxPath)
		return errRefused(path, problem, "move it up")
	}

	switch e.kind() {
	case syscall.S_IFDIR, syscall.S_IFLNK, syscall.S_IFIFO:
	case syscall.S_IFREG:
		if (e.Mode&syscall.S_ISUID != 0 && e.UID == 0) || (e.Mode&syscall.S_ISGID != 0 && e.GID == 0) {
			return errRefused(path, "is setuid or setgid root", "remove that bit: chmod ug-s")
		}
	default:
		return errRefused(path, "is a device", "delete it")
	}
	return checkXattrs(path, e.Xattrs)
}

func errTooManyFiles(path string, limit int, what string) error {
	return errRefused(path, fmt.Sprintf("exceeds the limit of %d %s", limit, what), "delete or archive some")
}

// isName reports whether a text names a file within its directory.
func isName(name string) bool {
	return name != "" && name != "." && name != ".." && len(name) <= maxName && !strings.ContainsAny(name, "/\x00")
}

// join returns the path of a name in a directory. The path of the root is empty.
func join(dir, name string) string {
	if dir == "" {
		return name
	}
	return dir + "/" + name
}
