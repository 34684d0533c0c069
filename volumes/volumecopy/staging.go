//go:build linux

package volumecopy

import (
	"crypto/rand"
	"strconv"

	"golang.org/x/sys/unix"
)

// staging is a directory in the root of a tree that holds the numbered files of a stream until they get names.
// No list has its name, so the pass removes it at the end, with the files that got none.
type staging struct {
	node  *inode
	files int64
}

func newStaging(root *inode) (*staging, error) {
	node, err := (&directory{node: root}).create(".extract-"+rand.Text(), &entry{Mode: unix.S_IFDIR})
	if err != nil {
		return nil, err
	}
	return &staging{node: node}, nil
}

// open opens a file for writing, and gives it a size.
func (s *staging) open(index, size int64) (fd int, err error) {
	flags := unix.O_WRONLY | unix.O_NOFOLLOW | unix.O_CLOEXEC
	if index == s.files {
		flags |= unix.O_CREAT | unix.O_EXCL
		s.files++
	}

	fd, err = unix.Openat(s.node.fd, strconv.FormatInt(index, 10), flags, 0o600)
	if err != nil {
		return -1, err
	}
	if err := unix.Ftruncate(fd, size); err != nil {
		closeFD(fd)
		return -1, err
	}
	return fd, nil
}

// moveTo gives a file its first name.
func (s *staging) moveTo(parent *directory, e *entry) (*inode, error) {
	if err := parent.makeWritable(); err != nil {
		return nil, err
	}
	if err := unix.Renameat(s.node.fd, strconv.FormatUint(e.Inode, 10), parent.node.fd, string(e.Name)); err != nil {
		return nil, err
	}
	return parent.node.child(string(e.Name))
}
