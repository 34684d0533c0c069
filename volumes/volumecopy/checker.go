package volumecopy

import (
	"encoding/json"
	"math"
	"slices"
	"syscall"

	"github.com/zeebo/xxh3"
)

// The limits of a stream, which bound the memory of both ends.
const (
	maxTrees = 256
	// maxNames is also about what a pause of 5 s can list.
	maxNames = 1_000_000
	// maxNumberedFiles includes those that were deleted while the stream was written.
	maxNumberedFiles = 2 * maxNames
	// maxLinkedPaths bounds the paths of the files that have hard links, in bytes.
	maxLinkedPaths = 128 << 20
)

// unnumbered marks the Inode of a symbolic link or a FIFO that has hard links, so that it is no file's index.
const unnumbered = 1 << 63

// checker has the rules of a stream. All records pass it, when they are written and when they are read,
// so that [Save] writes nothing that [Check] or [Extract] would refuse.
type checker struct {
	header   *streamHeader
	contents Contents
	trees    []checkedTree

	// tree is the selected tree, and file the index of its selected file if hasFile.
	tree    *checkedTree
	file    int64
	hasFile bool

	numbered, linkedPaths int
}

type checkedTree struct {
	files []checkedFile
	// stack has the directories on the way to the last name. It is empty before the final list.
	stack []listedDirectory
	// hasData is true once that list has a regular file that is not empty.
	hasData bool
}

type checkedFile struct {
	size int64
	// disk is at least the space that it takes.
	disk int64
	// missingNames is how many further names a file that isNamed may get.
	missingNames int64
	isNamed      bool
}

type listedDirectory struct {
	path string
	seen map[xxh3.Uint128]struct{}
}

// accept checks the next record, and decodes the entry of a name unless it has one.
func (c *checker) accept(r *record) error {
	switch {
	case (r.kind == recordHeader) != (c.header == nil):
		return errDamaged("its header is out of place")
	case r.kind == recordHeader:
		return c.acceptHeader(r.payload)
	case r.kind == recordTree:
		return c.acceptTree(r.index)
	case r.kind == recordEnd:
		return c.acceptEnd()
	case c.tree == nil:
		return errDamaged("a record is in no tree")
	case r.kind == recordFile:
		return c.acceptFile(r.index, r.length)
	case r.kind == recordData, r.kind == recordHole:
		return c.acceptRange(r)
	case r.kind == recordName:
		return c.acceptName(r)
	}
	return errDamaged("it has a record of the unknown kind %q", r.kind)
}

func (c *checker) acceptHeader(text []byte) error {
	c.header = &streamHeader{}
	if json.Unmarshal(text, c.header) != nil || len(c.header.Trees) == 0 || len(c.header.Trees) > maxTrees {
		return errDamaged("its header does not decode, or has no or too many trees")
	}

	for _, t := range c.header.Trees {
		if !isName(t.Name) || slices.Contains(c.contents.Trees, t.Name) {
			return errDamaged("%q is not a name, or is that of two trees", shownPath(t.Name))
		}
		c.contents.Trees = append(c.contents.Trees, t.Name)
	}
	c.trees = make([]checkedTree, len(c.header.Trees))
	return nil
}

func (c *checker) acceptTree(index int64) error {
	if index >= int64(len(c.trees)) {
		return errDamaged("it has no tree %d", index)
	}

	c.tree = &c.trees[index]
	c.hasFile = false
	return nil
}

func (c *checker) acceptEnd() error {
	for k, t := range c.trees {
		if len(t.stack) == 0 {
			return errDamaged("it does not list %q", shownPath(c.contents.Trees[k]))
		}
		if !t.hasData {
			c.contents.Empty = append(c.contents.Empty, c.contents.Trees[k])
		}
	}
	return nil
}

func (c *checker) acceptFile(index, size int64) error {
	if index == int64(len(c.tree.files)) && c.numbered < maxNumberedFiles {
		c.tree.files = append(c.tree.files, checkedFile{})
		c.numbered++
		c.contents.Disk.Inodes++
	}
	if index >= int64(len(c.tree.files)) || c.tree.files[index].isNamed {
		return errDamaged("file %d is out of place, or is one too many", index)
	}

	c.tree.files[index].size = size
	c.file = index
	c.hasFile = true
	return nil
}

func (c *checker) acceptRange(r *record) error {
	if !c.hasFile {
		return errDamaged("it has data of no file")
	}

	f := &c.tree.files[c.file]
	end := r.offset + r.length
	isAligned := r.offset%blockSize == 0 && (end%blockSize == 0 || end == f.size)
	if r.length == 0 || end > f.size || !isAligned {
		return errDamaged("a range of file %d is out of bounds", c.file)
	}

	if r.kind == recordData {
		more := max(0, min(alignUp(r.length), alignUp(f.size)-f.disk))
		f.disk += more
		c.contents.Disk.Bytes += more
	}
	return nil
}

func (c *checker) acceptName(r *record) error {
	c.hasFile = false
	if r.entry == nil {
		r.entry = &entry{}
		if json.Unmarshal(r.payload, r.entry) != nil {
			return errDamaged("a name does not decode")
		}
	}

	e := r.entry
	if err := e.validate(); err != nil {
		return errDamaged("%v", err)
	}
	path, err := c.tree.list(e)
	if err != nil {
		return err
	}
	if err := e.check(path); err != nil {
		return err
	}

	c.contents.Files++
	if e.isHardLinked() {
		c.linkedPaths += len(path)
	}
	if c.contents.Files > maxNames || c.linkedPaths > maxLinkedPaths {
		return errDamaged("it has too many names")
	}

	if e.kind() == syscall.S_IFREG {
		return c.acceptRegular(path, e)
	}
	return c.acceptOther(path, e)
}

// list places an entry in its directory, and returns its path.
func (t *checkedTree) list(e *entry) (path string, err error) {
	if e.Depth > len(t.stack) || (e.Depth == 0) != (len(t.stack) == 0) {
		return "", errDamaged("%q is in no directory", shownPath(string(e.Name)))
	}

	clear(t.stack[e.Depth:])
	t.stack = t.stack[:e.Depth]
	if e.Depth > 0 {
		parent := t.stack[e.Depth-1]
		path = join(parent.path, string(e.Name))

		name := xxh3.Hash128(e.Name)
		if _, isRepeated := parent.seen[name]; isRepeated {
			return "", errDamaged("it has %q twice", shownPath(path))
		}
		parent.seen[name] = struct{}{}
	}

	if e.kind() == syscall.S_IFDIR {
		t.stack = append(t.stack, listedDirectory{path: path, seen: map[xxh3.Uint128]struct{}{}})
	}
	return path, nil
}

func (c *checker) acceptRegular(path string, e *entry) error {
	if e.Inode >= uint64(len(c.tree.files)) || c.tree.files[e.Inode].size != e.Size {
		return errDamaged("it lacks the data of %q", shownPath(path))
	}

	f := &c.tree.files[e.Inode]
	if !f.isNamed {
		f.isNamed = true
		c.tree.hasData = c.tree.hasData || e.Size > 0
		f.missingNames = max(1, e.Links) - 1
		c.contents.Bytes = min(c.contents.Bytes+e.Size, math.MaxInt64-maxFileSize)
		return nil
	}

	if f.missingNames == 0 || !e.isHardLinked() {
		return errDamaged("%q is a name too many of its file", shownPath(path))
	}
	f.missingNames--
	return nil
}

func (c *checker) acceptOther(path string, e *entry) error {
	isBrokenLink := e.kind() == syscall.S_IFLNK && (len(e.Target) == 0 || len(e.Xattrs) > 0)
	if isBrokenLink || (e.isHardLinked() && e.Inode&unnumbered == 0) {
		return errDamaged("%q is not a valid link", shownPath(path))
	}

	c.contents.Disk.Inodes++
	c.contents.Disk.Bytes += blockSize
	return nil
}
