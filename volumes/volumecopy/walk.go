//go:build linux

package volumecopy

import (
	"golang.org/x/sys/unix"
)

// walk lists a live tree in preorder. It holds only the directories on the way to the current file.
type walk struct {
	id     uint64
	detail detail
	stamp  func(*unix.Stat_t) uint64
	// use, if set, is called for each entry while its file is held.
	use func(node *inode, path string, e *entry) error

	// page is the number of the next page.
	page  int
	files int
	stack []walkedDirectory
}

type walkedDirectory struct {
	node  *inode
	names *nameReader
	path  string
}

// begin returns the entry of the root.
func (w *walk) begin(dir string) (*entry, error) {
	root, err := openRoot(dir)
	if err != nil {
		return nil, sourceError("", err)
	}

	e, err := w.visit(root, "", "")
	return e, sourceError("", err)
}

// step reads one name. It returns no entry at the end of a directory, for a socket, and for a file that is gone.
func (w *walk) step() (*entry, error) {
	dir := w.stack[len(w.stack)-1]

	name, err := dir.names.next()
	if err != nil && (!isGone(err) || len(w.stack) == 1) {
		return nil, sourceError(dir.path, err)
	}
	if name == "" {
		w.pop()
		return nil, nil
	}

	path := join(dir.path, name)
	node, err := dir.node.child(name)
	if isGone(err) {
		return nil, nil
	}
	if err != nil {
		return nil, sourceError(path, err)
	}

	e, err := w.visit(node, path, name)
	return e, sourceError(path, err)
}

// visit describes a file, and enters it if it is a directory. It takes over the inode.
func (w *walk) visit(node *inode, path, name string) (*entry, error) {
	e, err := w.describe(node, path, name)
	if err == nil && e != nil && w.use != nil {
		err = w.use(node, path, e)
	}
	if err != nil || node.kind() != unix.S_IFDIR {
		node.close()
		return e, err
	}

	names, err := node.readNames()
	if err != nil {
		node.close()
		return nil, err
	}
	w.stack = append(w.stack, walkedDirectory{node: node, names: names, path: path})
	return e, nil
}

func (w *walk) describe(node *inode, path, name string) (*entry, error) {
	stat := &node.stat
	if node.kind() == unix.S_IFSOCK {
		return nil, nil
	}
	if node.kind() == unix.S_IFDIR && len(w.stack) > 0 && stat.Dev != w.stack[0].node.stat.Dev {
		return nil, errRefused(path, "is a mount point or a subvolume", "unmount it, or replace it with a directory")
	}

	w.files++
	if w.files > maxFiles {
		return nil, errTooManyFiles(path, maxFiles, "files")
	}

	e := &entry{
		Depth: len(w.stack), Name: []byte(name), Mode: stat.Mode, Owner: node.owner(), Allocated: stat.Blocks * 512,
		Links: int64(stat.Nlink), Inode: inodeID(stat), Stamp: w.stamp(stat),
	}
	e.Seconds, e.Nanos = stat.Mtim.Unix()
	if node.kind() == unix.S_IFREG {
		e.Size = stat.Size
	}

	if err := w.addDetails(node, e); err != nil {
		return nil, err
	}
	return e, e.check(path)
}

func (w *walk) addDetails(node *inode, e *entry) error {
	if w.detail == detailStamps {
		return nil
	}

	if node.kind() == unix.S_IFREG && w.detail == detailChecked {
		fd, err := node.open(unix.O_RDONLY)
		if err != nil {
			return err
		}
		closeFD(fd)
	}
	return node.readDetails(e)
}

// readDetails gives an entry what stat does not report.
func (n *inode) readDetails(e *entry) (err error) {
	if n.kind() == unix.S_IFLNK {
		e.Target, err = n.readLink()
		return err
	}

	e.Xattrs, err = n.xattrs()
	return err
}

// all walks a whole tree.
func (w *walk) all(dir string) error {
	defer w.close()

	_, err := w.begin(dir)
	for err == nil && !w.isDone() {
		_, err = w.step()
	}
	return err
}

func (w *walk) isDone() bool { return len(w.stack) == 0 }

func (w *walk) pop() {
	dir := w.stack[len(w.stack)-1]
	dir.names.close()
	dir.node.close()
	w.stack = w.stack[:len(w.stack)-1]
}

func (w *walk) close() {
	for !w.isDone() {
		w.pop()
	}
}
