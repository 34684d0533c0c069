//go:build linux

package volumecopy

import (
	"bytes"
	"errors"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// isIgnoredXattr reports whether an attribute belongs to the machine, as an SELinux label does.
func isIgnoredXattr(name string) bool {
	return (strings.HasPrefix(name, "security.") && name != "security.capability") || strings.HasPrefix(name, "btrfs.")
}

// xattrs returns the attributes that are not ignored, sorted by name. It stops once they exceed the limit.
func (n *inode) xattrs() (list []xattr, err error) {
	if n.kind() == unix.S_IFLNK {
		return nil, nil
	}

	text, err := readSized(func(buffer []byte) (int, error) { return unix.Listxattr(n.procPath(), buffer) })
	if errors.Is(err, unix.ENOTSUP) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	for _, name := range slices.Sorted(strings.SplitSeq(string(text), "\x00")) {
		if name == "" || isIgnoredXattr(name) || xattrsSize(list) > maxXattrBytes {
			continue
		}

		value, err := readSized(func(buffer []byte) (int, error) { return unix.Getxattr(n.procPath(), name, buffer) })
		if errors.Is(err, unix.ENODATA) { // removed meanwhile
			continue
		}
		if err != nil {
			return nil, err
		}
		list = append(list, xattr{Name: []byte(name), Value: value})
	}
	return list, nil
}

// readSized asks for the size of a value and then reads it, again if it has grown meanwhile.
func readSized(read func(buffer []byte) (int, error)) ([]byte, error) {
	for range 10 {
		size, err := read(nil)
		if err != nil || size == 0 {
			return nil, err
		}

		buffer := make([]byte, size)
		size, err = read(buffer)
		if err == nil {
			return buffer[:size], nil
		}
		if !errors.Is(err, unix.ERANGE) {
			return nil, err
		}
	}
	return nil, unix.EAGAIN
}

func equalXattrs(a, b []xattr) bool {
	return slices.EqualFunc(a, b, func(a, b xattr) bool { return bytes.Equal(a.Name, b.Name) && bytes.Equal(a.Value, b.Value) })
}

// setXattrs replaces the attributes of a file that this process owns and may write.
func (n *inode) setXattrs(want []xattr) error {
	have, err := n.xattrs()
	if err != nil || equalXattrs(have, want) {
		return err
	}

	for _, x := range have {
		if err := unix.Removexattr(n.procPath(), string(x.Name)); err != nil {
			return err
		}
	}

	// ACLs sort first and are set last, because they may take the permission that the others need.
	for _, x := range slices.Backward(want) {
		if err := unix.Setxattr(n.procPath(), string(x.Name), x.Value, 0); err != nil {
			return err
		}
	}
	return nil
}
