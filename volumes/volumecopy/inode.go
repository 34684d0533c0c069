//go:build linux

package volumecopy

import (
	"errors"
	"io"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// inode is a file of any type, held by an O_PATH descriptor. Getting one has no effect on the file, and all that is
// done through it reaches this file, whatever happens to its name.
type inode struct {
	fd   int
	stat unix.Stat_t
}

func openRoot(dir string) (*inode, error) { return openAt(unix.AT_FDCWD, dir, unix.O_DIRECTORY) }

func openAt(dirfd int, name string, flags int) (*inode, error) {
	fd, err := unix.Openat(dirfd, name, flags|unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}

	n := &inode{fd: fd}
	if err := n.refresh(); err != nil {
		n.close()
		return nil, err
	}
	return n, nil
}

// child returns a file of a directory. For a symbolic link it is the link itself.
func (n *inode) child(name string) (*inode, error) { return openAt(n.fd, name, unix.O_NOFOLLOW) }

// resolve returns the file at a path below a directory, without following links.
func (n *inode) resolve(path string) (*inode, error) {
	if path == "" {
		return n.child(".")
	}

	at := n
	for name := range strings.SplitSeq(path, "/") {
		next, err := at.child(name)
		if at != n {
			at.close()
		}
		if err != nil {
			return nil, err
		}
		at = next
	}
	return at, nil
}

func (n *inode) refresh() error { return unix.Fstat(n.fd, &n.stat) }

func (n *inode) close() { closeFD(n.fd) }

func (n *inode) kind() uint32 { return n.stat.Mode & unix.S_IFMT }

// procPath names the file for system calls that do not accept an O_PATH descriptor.
func (n *inode) procPath() string { return "/proc/self/fd/" + strconv.Itoa(n.fd) }

// open opens a regular file or a directory. It does not wait for the holder of a lease.
func (n *inode) open(flags int) (fd int, err error) {
	return unix.Open(n.procPath(), flags|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
}

func (n *inode) readLink() ([]byte, error) {
	var buffer [maxPath]byte
	length, err := unix.Readlinkat(n.fd, "", buffer[:])
	if err != nil {
		return nil, err
	}
	return append([]byte(nil), buffer[:length]...), nil
}

// closeFD ignores the error: writes are checked by syncing them.
func closeFD(fd int) { _ = unix.Close(fd) }

// isGone reports whether a path, or a directory on the way, has been removed or replaced.
func isGone(err error) bool { return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) }

// nameReader reads a directory without holding all its names.
type nameReader struct {
	file  *os.File
	names []string
}

func (n *inode) readNames() (*nameReader, error) {
	file, err := os.Open(n.procPath())
	if err != nil {
		return nil, err
	}
	return &nameReader{file: file}, nil
}

// next returns the next name, or "" after the last.
func (r *nameReader) next() (string, error) {
	if len(r.names) == 0 {
		names, err := r.file.Readdirnames(256)
		if errors.Is(err, io.EOF) {
			return "", nil
		}
		if err != nil {
			return "", err
		}
		r.names = names
	}

	name := r.names[0]
	r.names = r.names[1:]
	return name, nil
}

func (r *nameReader) close() { _ = r.file.Close() }
