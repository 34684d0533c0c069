//go:build linux

package volumecopy

import (
	"context"
	"strings"

	"golang.org/x/sys/unix"
)

// hardLinks makes names share a file in the copy exactly if they do at the source.
type hardLinks struct {
	// sets has, by the source's inode, the files of which further names are expected.
	sets map[uint64]*linkSet
	// claimed has the inode numbers of files of the copy that had several names when this pass used one of them.
	// Their other names must not be written to on behalf of another source file.
	claimed map[uint64]struct{}
}

// linkSet is a file of the copy that gets further names.
type linkSet struct {
	path    string
	kind    uint32
	ino     uint64
	missing int64
}

func newHardLinks() hardLinks {
	return hardLinks{sets: map[uint64]*linkSet{}, claimed: map[uint64]struct{}{}}
}

// add records the file of the copy that the first name of a source file has got.
func (h *hardLinks) add(node *inode, path string, e *entry) error {
	if node.stat.Nlink > 1 {
		h.claimed[node.stat.Ino] = struct{}{}
	}
	if !e.isHardLinked() {
		return nil
	}

	if len(h.sets) >= maxLinkedFiles {
		return errTooManyFiles(path, maxLinkedFiles, "files with hard links")
	}
	h.sets[e.Inode] = &linkSet{path: path, kind: e.kind(), ino: node.stat.Ino, missing: e.Links - 1}
	return nil
}

func (h *hardLinks) isClaimed(node *inode) bool {
	_, claimed := h.claimed[node.stat.Ino]
	return claimed
}

// setOf returns the file of which an entry is a further name, or nil, and counts that name.
func (h *hardLinks) setOf(e *entry) *linkSet {
	set := h.sets[e.Inode]
	if set == nil || !e.isHardLinked() || set.kind != e.kind() {
		return nil
	}

	set.missing--
	if set.missing == 0 {
		delete(h.sets, e.Inode)
	}
	return set
}

// link makes a name a further one of a file.
func (p *pass) link(ctx context.Context, parent *directory, path string, e *entry, set *linkSet) error {
	name := string(e.Name)
	old, err := p.keepIf(ctx, parent, name, func(old *inode) bool { return old.stat.Ino == set.ino })
	if err != nil {
		return err
	}
	if old != nil {
		old.close()
		return nil
	}

	slash := strings.LastIndexByte(set.path, '/')
	firstDir, err := p.root.resolve(set.path[:max(slash, 0)])
	if err != nil {
		return err
	}
	defer firstDir.close()

	firstName := set.path[slash+1:]
	first, err := firstDir.child(firstName)
	if err != nil {
		return err
	}
	defer first.close()

	// Without CAP_FOWNER, only its owner may link to a file that is not regular.
	if err := first.takeOver(); err != nil {
		return err
	}
	if err := parent.makeWritable(); err != nil {
		return err
	}
	if err := unix.Linkat(firstDir.fd, firstName, parent.node.fd, name, 0); err != nil {
		return err
	}

	if p.isStale(first) { // it must stay writable, and gets its attributes after its data
		return nil
	}
	return p.setAttributes(first, path, e)
}
