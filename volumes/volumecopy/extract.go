//go:build linux

package volumecopy

import (
	"cmp"
	"context"
	"errors"
	"io"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// checkSpaceEvery is how many bytes are written between two looks at the free space.
	checkSpaceEvery = 2 << 20
	// syncEvery bounds the dirty data behind which the node's log may have to wait.
	syncEvery = 128 << 20
)

// extractor applies the records of a stream.
type extractor struct {
	cfg ExtractConfig
	// trees has those that are not skipped, by their indexes.
	trees map[int64]*extractedTree
	// tree is the selected tree unless that is skipped, and fd its selected file or -1.
	tree *extractedTree
	fd   int
}

type extractedTree struct {
	name string
	// pass applies the final list.
	pass *pass
	// disk was opened before the first write, so syncfs on it reports the errors of all.
	disk int
	// allowed is what may be written before the next look at the free space.
	allowed, unsynced int64
	// syncing gets the result of the sync that is under way, if one is.
	syncing chan error
}

// Extract recreates the trees of a stream in empty directories, and returns when they are whole and on the disk.
// It returns an error of r unchanged. After an error, what it has written must be discarded; a directory that
// was not empty is unchanged. It reads r from another goroutine, and waits for that read before it returns.
func Extract(ctx context.Context, r io.Reader, cfg ExtractConfig) (Contents, error) {
	if cfg.Progress == nil {
		cfg.Progress = func(Progress) {}
	}

	x := &extractor{cfg: cfg, trees: map[int64]*extractedTree{}, fd: -1}
	defer x.close()

	return readStream(r, func(c *checker, rec *record) error {
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case rec.kind == recordHeader:
			return x.begin(c.header)
		case rec.kind == recordEnd:
			return x.finish(ctx)
		case rec.kind == recordTree:
			x.closeFile()
			x.tree = x.trees[rec.index]
			return nil
		case x.tree == nil:
			return nil
		}
		return x.tree.explain(x.apply(ctx, rec))
	})
}

func (x *extractor) begin(header *streamHeader) error {
	var targets []Tree
	for _, saved := range header.Trees {
		target, err := x.cfg.Tree(saved.Name)
		if err != nil {
			return err
		}
		targets = append(targets, target)
	}

	for k, saved := range header.Trees {
		if targets[k].Dir == "" {
			continue
		}
		t := &extractedTree{name: saved.Name, disk: -1}
		x.trees[int64(k)] = t

		options := PassOptions{Final: true}
		if saved.InstanceOwner != nil && targets[k].InstanceOwner != nil && !x.cfg.AsCurrentUser {
			options.From, options.To = *saved.InstanceOwner, *targets[k].InstanceOwner
		}
		if err := t.open(Config{Dir: targets[k].Dir, Free: x.cfg.Free}, options); err != nil {
			return t.explain(err)
		}
		if x.cfg.Tolerate != nil {
			t.pass.tolerate = func(problem error) { x.cfg.Tolerate(inTree(t.name, problem)) }
		}
	}
	return nil
}

func (t *extractedTree) open(cfg Config, options PassOptions) error {
	root, err := openRoot(cfg.Dir)
	if err != nil {
		return err
	}
	t.pass = newPass(NewReceiver(cfg), root, options)

	if err := checkEmpty(root); err != nil {
		return err
	}
	t.disk, err = root.open(unix.O_RDONLY)
	if err != nil {
		return err
	}
	t.pass.staging, err = newStaging(root)
	return err
}

// checkEmpty protects what a directory has: the pass would remove it.
func checkEmpty(dir *inode) error {
	names, err := dir.readNames()
	if err != nil {
		return err
	}
	defer names.close()

	name, err := names.next()
	if err == nil && name != "" {
		return errRefused(name, "is in the way: files are extracted only into an empty directory", "choose another directory")
	}
	return err
}

// apply handles a record of the selected tree.
func (x *extractor) apply(ctx context.Context, r *record) (err error) {
	if err := x.tree.reserve(max(blockSize, int64(len(r.payload)))); err != nil {
		return err
	}

	switch r.kind {
	case recordFile:
		x.closeFile()
		x.fd, err = x.tree.pass.staging.open(r.index, r.length)
		return err
	case recordData:
		x.cfg.Progress(Progress{CopiedBytes: r.length})
		return writeAll(x.fd, r.payload, r.offset)
	case recordHole:
		return x.clearRange(r.offset, r.offset+r.length)
	}

	x.closeFile()
	if x.cfg.AsCurrentUser {
		giveToCurrentUser(r.entry)
	}
	x.cfg.Progress(Progress{Files: 1, Bytes: r.entry.Size})
	return x.tree.pass.apply(ctx, r.entry)
}

// clearRange makes a hole in the selected file, or writes zeros if its file system has no holes.
func (x *extractor) clearRange(offset, end int64) error {
	err := punchHole(x.fd, "", run{Offset: offset, Length: end - offset})
	if fsm.KindOf(err) != fsm.Invalid {
		return err
	}

	zeros := make([]byte, chunkSize)
	for ; offset < end; offset += chunkSize {
		if err := x.tree.reserve(chunkSize); err != nil {
			return err
		}
		if err := writeAll(x.fd, zeros[:min(chunkSize, end-offset)], offset); err != nil {
			return err
		}
	}
	return nil
}

// reserve accounts for bytes that are about to be written.
func (t *extractedTree) reserve(bytes int64) error {
	if bytes > t.allowed {
		t.allowed = checkSpaceEvery
		if err := t.pass.receiver.CheckSpace(Space{Bytes: t.allowed, Inodes: t.allowed / blockSize}); err != nil {
			return err
		}
	}
	t.allowed -= bytes

	t.unsynced += bytes
	if t.unsynced < syncEvery {
		return nil
	}
	t.unsynced = 0
	return t.startSync()
}

// startSync waits for the last sync and starts another, so that the disk works while more is written.
func (t *extractedTree) startSync() error {
	if err := t.awaitSync(); err != nil {
		return err
	}

	result := make(chan error, 1)
	t.syncing = result
	go func() { result <- unix.Syncfs(t.disk) }()
	return nil
}

func (t *extractedTree) awaitSync() error {
	if t.syncing == nil {
		return nil
	}

	err := <-t.syncing
	t.syncing = nil
	return err
}

func (x *extractor) finish(ctx context.Context) error {
	x.closeFile()
	for _, t := range x.trees {
		if err := t.pass.leaveTo(ctx, 0); err != nil {
			return t.explain(err)
		}
		if err := cmp.Or(t.awaitSync(), unix.Syncfs(t.disk)); err != nil {
			return t.explain(err)
		}
	}
	return nil
}

// explain words an error of the receiver's code for an extraction.
func (t *extractedTree) explain(err error) error {
	err = targetError("", err)
	if full, is := errors.AsType[*fsm.Error](err); is && IsOutOfSpace(err) {
		return full.WithHint("free up space there, and repeat the command")
	}
	return inTree(t.name, err)
}

func (x *extractor) closeFile() {
	if x.fd >= 0 {
		closeFD(x.fd)
		x.fd = -1
	}
}

func (x *extractor) close() {
	x.closeFile()
	for _, t := range x.trees {
		_ = t.awaitSync() // only a failed extraction has one
		if t.disk >= 0 {
			closeFD(t.disk)
		}
		if t.pass == nil {
			continue
		}

		t.pass.close()
		t.pass.root.close()
		if t.pass.staging != nil {
			t.pass.staging.node.close()
		}
	}
}
