//go:build linux

package volumecopy

import (
	"context"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxStamps bounds the memory of a receiver. Further files are compared by their hashes in every pass.
const maxStamps = 2_000_000

// Receiver makes a directory equal to that of a [Sender]. Its methods must not run concurrently.
type Receiver struct {
	cfg Config
	// stamps has, by the inode number of a regular file, the stamp of the settled source file that it equals.
	stamps map[uint64]uint64
	// isVerified says that all data in the directory has been read from the disk. Before that, the page cache
	// may hide an earlier write that the disk has lost.
	isVerified bool
	// afterWrite lets tests damage a file before it is read back.
	afterWrite func(fd int)
}

// NewReceiver returns a receiver. Its directory may have anything that an earlier one has left there.
func NewReceiver(cfg Config) *Receiver {
	if cfg.Free == nil {
		cfg.Free = func() (Space, error) { return freeSpace(cfg.Dir) }
	}
	if cfg.Progress == nil {
		cfg.Progress = func(Progress) {}
	}
	return &Receiver{cfg: cfg, stamps: map[uint64]uint64{}, afterWrite: func(int) {}}
}

// Survey measures the source without copying, and fails if it has a file that cannot be read or is refused.
func (r *Receiver) Survey(ctx context.Context) (Survey, error) {
	var s Survey
	err := r.list(ctx, detailChecked, func(page []entry) error {
		for _, e := range page {
			names := int64(1)
			if e.isHardLinked() {
				names = e.Links
			}
			s.Bytes = min(s.Bytes+e.Size, maxFileSize)
			s.Missing.Bytes = min(s.Missing.Bytes+e.Allocated/names, maxFileSize)
			s.Missing.Inodes++
		}
		return nil
	})
	if err != nil {
		return s, err
	}

	used := usedSpace(ctx, r.cfg.Dir)
	s.Missing.Bytes = max(0, s.Missing.Bytes-used.Bytes)
	s.Missing.Inodes = max(0, s.Missing.Inodes-used.Inodes)
	return s, ctx.Err()
}

// usedSpace leaves out what it cannot read, so that the need for space is overestimated.
func usedSpace(ctx context.Context, dir string) (used Space) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		info, err := d.Info()
		if err != nil {
			return nil
		}

		stat := info.Sys().(*syscall.Stat_t)
		names := max(1, int64(stat.Nlink))
		if d.IsDir() {
			names = 1
		}
		used.Bytes += stat.Blocks * 512 / names
		used.Inodes++
		return ctx.Err()
	})
	return used
}

// Pass copies what differs, and returns when that is on the disk. After a final pass the copy is exact.
func (r *Receiver) Pass(ctx context.Context, options PassOptions) error {
	root, err := openRoot(r.cfg.Dir)
	if err != nil {
		return targetError("", err)
	}
	defer root.close()

	p := newPass(r, root, options)
	defer p.close()

	if err := p.run(ctx); err != nil {
		r.isVerified = r.isVerified && !IsPermanent(err)
		return err
	}
	r.isVerified = true

	if options.Final {
		return r.checkUnchanged(ctx, p.digest)
	}
	return nil
}

// checkUnchanged lists the source again, and compares the sum of its stamps.
func (r *Receiver) checkUnchanged(ctx context.Context, before uint64) error {
	var digest uint64
	err := r.list(ctx, detailStamps, func(page []entry) error {
		digest += digestOf(page)
		return nil
	})
	if err == nil && digest != before {
		return errChanged("")
	}
	return err
}

func digestOf(page []entry) (digest uint64) {
	for k := range page {
		digest += page[k].Stamp
	}
	return digest
}

// list walks the source, and calls visit for each page of well-formed entries.
func (r *Receiver) list(ctx context.Context, d detail, visit func(page []entry) error) error {
	next := listRequest{Walk: rand.Uint64(), Detail: d}
	for files := 0; ; next.Page++ {
		var page listResponse
		if _, err := r.call(ctx, request{List: &next}, &page); err != nil {
			return err
		}

		for k := range page.Entries {
			e := &page.Entries[k]
			if err := e.validate(); err != nil {
				return err
			}
			if (e.Depth == 0) != (files == 0) {
				return errMalformed("the root is not the first entry alone")
			}
			files++
		}
		if files == 0 || files > maxFiles || len(page.Entries) > pageEntries || next.Page > maxFiles {
			return errMalformed("a listing is empty or too long")
		}

		if err := visit(page.Entries); err != nil || page.Done {
			return err
		}
	}
}

// call sends a request, decodes the header of its response and returns the data.
func (r *Receiver) call(ctx context.Context, req request, header any) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	message, err := encode(req, nil)
	if err != nil {
		return nil, err
	}
	response, err := r.cfg.Call(ctx, message)
	if err != nil {
		return nil, err
	}
	return decode(response, header)
}

// forget drops the stamp of a file whose data is about to change, or whose inode number may be reused.
func (r *Receiver) forget(stat *unix.Stat_t) { delete(r.stamps, stat.Ino) }

func (r *Receiver) remember(stat *unix.Stat_t, stamp uint64) {
	if len(r.stamps) < maxStamps {
		r.stamps[stat.Ino] = stamp
	}
}

func (r *Receiver) isCurrent(stat *unix.Stat_t, e *entry) bool {
	stamp, known := r.stamps[stat.Ino]
	return known && stamp == e.Stamp && stat.Size == e.Size
}
