//go:build linux

package volumecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// pieceSize is the unit in which a file that is read again is compared with what the stream has of it.
	pieceSize = 64 << 10
	// maxPieces bounds the memory for hashes. Further pieces are written whenever their file has changed.
	maxPieces = 1 << 20
	// The cost of a round is in bytes that are written. Reading is cheaper, and each file that is read adds fileCost.
	readsPerWrite = 4
	fileCost      = 8 << 10
)

// fileID is exact, unlike [inodeID]: two files that were taken for one would be saved as hard links.
type fileID struct{ device, inode uint64 }

// savedFile is what the stream has of a regular file: exactly what was last read of it.
type savedFile struct {
	index, size int64
	// pieces are the hashes of its data, or of the beginning of that, by offset.
	pieces []piece
	// stamp is from before that read. If isSettled, any later write changes it.
	stamp     uint64
	isSettled bool
	// hasNoXattrs is known from the first round, until the file is read again. It saves the pause a system call.
	hasNoXattrs bool
	// round is the number of the last round that has seen it.
	round uint8
}

// piece is adjacent data within one aligned pieceSize.
type piece struct {
	offset int64
	hash   xxh3.Uint128
}

// round walks all trees once, and writes what differs from the stream.
type round struct {
	*saver
	number int
	// pausedAt is set in the final round, which also writes the names.
	pausedAt time.Time
	progress func(Progress)

	// tree has the files of the tree that is walked. timesHoldOn is its device, if hasReliableTimes.
	tree             map[fileID]*savedFile
	timesHoldOn      uint64
	hasReliableTimes bool

	names int
	cost  int64
	// rereading is how long it took to read the files that the next round must read again.
	rereading time.Duration
}

func (r *round) isFinal() bool { return !r.pausedAt.IsZero() }

func (r *round) run(ctx context.Context) error {
	detail := detailStamps
	if r.number == 1 { // the first round finds refusals early
		detail = detailFull
	}

	for k, t := range r.cfg.Trees {
		if err := r.write(&record{kind: recordTree, index: int64(k)}); err != nil {
			return err
		}

		r.tree = r.files[k]
		use := func(node *inode, path string, e *entry) error { return r.visit(ctx, node, path, e) }
		w := &walk{detail: detail, stamp: r.stamp, use: use}
		if err := w.all(t.Dir); err != nil {
			return inTree(t.Name, unwrapForeign(err))
		}
	}
	return nil
}

// inTree makes an error about a file name its tree.
func inTree(name string, err error) error {
	e, is := errors.AsType[*fsm.Error](err)
	if !is || e.Noun != "file" {
		return err
	}

	named := *e
	named.Key = name + "/" + e.Key
	return &named
}

func (r *round) emit(rec *record) error {
	if err := r.write(rec); err != nil {
		return foreignError{err}
	}
	return nil
}

func (r *round) visit(ctx context.Context, node *inode, path string, e *entry) error {
	if ctx.Err() != nil {
		return foreignError{context.Cause(ctx)}
	}
	if e.Depth == 0 {
		r.timesHoldOn = uint64(node.stat.Dev)
		r.hasReliableTimes = timesShowAllWrites(node.fd)
	}

	r.names++
	if r.names > maxNames {
		return errNeedsDump(fsm.Invalid, "the volumes have more than %d files", maxNames)
	}

	var file *savedFile
	if e.kind() == unix.S_IFREG {
		var err error
		file, err = r.update(ctx, node, path, e)
		if err != nil {
			return err
		}
	}

	switch {
	case r.isFinal():
		return r.writeName(node, path, e, file)
	case r.number == 1:
		r.progress(Progress{Files: 1, Bytes: e.Size})
	default:
		r.progress(Progress{})
	}
	return nil
}

func (r *round) timesHoldFor(node *inode) bool {
	return r.hasReliableTimes && uint64(node.stat.Dev) == r.timesHoldOn
}

// update makes the stream have a regular file's data.
func (r *round) update(ctx context.Context, node *inode, path string, e *entry) (*savedFile, error) {
	id := fileID{device: uint64(node.stat.Dev), inode: node.stat.Ino}
	file, isKnown := r.tree[id]
	if !isKnown {
		file = &savedFile{index: int64(len(r.tree)), size: -1}
		r.tree[id] = file
	}

	isFurtherName := int(file.round) == r.number
	file.round = uint8(r.number)
	if isFurtherName || (file.isSettled && file.stamp == e.Stamp) {
		return file, nil
	}

	fd, err := openUnnoticed(node)
	if err != nil {
		return nil, err
	}
	defer closeFD(fd)

	file.stamp = e.Stamp
	file.hasNoXattrs = r.number == 1 && len(e.Xattrs) == 0
	file.isSettled, err = r.settle(node, fd)
	if err != nil {
		return nil, errRefused(path, "has data that its disk has failed to write: "+err.Error(), "check the node's disk, and restart the program")
	}

	r.cost += fileCost
	u := &update{round: r, file: file, fd: fd, size: e.Size, isSparse: e.Allocated < e.Size, old: file.pieces}
	if err := u.run(ctx); err != nil {
		return nil, err
	}

	if err := node.refresh(); err != nil { // writeName also looks for a write during the read
		return nil, err
	}
	if !file.isSettled || r.stamp(&node.stat) != file.stamp {
		r.rereading += u.reading
	}
	return file, nil
}

// settle reports whether any later write changes a file's stamp. It returns a failure of the disk, because the
// kernel counts that as reported, and may no longer report it to the program.
func (r *round) settle(node *inode, fd int) (bool, error) {
	if r.isFinal() || !r.timesHoldFor(node) || !isOldEnough(&node.stat, r.now()) {
		return false, nil
	}

	err := writeBack(fd, 0, node.stat.Size)
	if errors.Is(err, unix.EIO) || errors.Is(err, unix.ENOSPC) {
		return false, err
	}
	return err == nil, nil
}

// openUnnoticed leaves the access time alone if it may: to write it costs more than to read a small file.
func openUnnoticed(node *inode) (int, error) {
	fd, err := node.open(unix.O_RDONLY | unix.O_NOATIME)
	if errors.Is(err, unix.EPERM) {
		return node.open(unix.O_RDONLY)
	}
	return fd, err
}

func (r *round) writeName(node *inode, path string, e *entry, file *savedFile) error {
	changed := time.Unix(node.stat.Ctim.Unix())
	if r.timesHoldFor(node) && changed.After(r.pausedAt) && changed.Before(time.Now()) {
		return fsm.Errorf(fsm.Conflict, "", "", "%q changed in the pause, so a program outside the group writes to its volume", shownPath(path)).
			WithHint("%s, or stop that program", dumpHint)
	}

	if file == nil || !file.hasNoXattrs {
		if err := cmp.Or(node.readDetails(e), e.check(path)); err != nil {
			return err
		}
	}

	e.Stamp, e.Allocated = 0, 0
	switch {
	case file != nil:
		e.Inode = uint64(file.index)
	case e.isHardLinked():
		e.Inode |= unnumbered
	default:
		e.Inode = 0
	}

	text, err := json.Marshal(e)
	if err != nil {
		return err
	}
	return r.emit(&record{kind: recordName, payload: text, entry: e})
}
