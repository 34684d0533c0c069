// Package backuptarget stores backups in a directory or in S3-compatible storage. A file gets its final name only when it is whole.
package backuptarget

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/shirou/gopsutil/v4/disk"

	"github.com/pacelinehq/paceline/internal/sys/durable"
)

const (
	partialSuffix = ".partial"

	// A backup leaves a tenth of the file system free, and at most maxReserve: it may be the disk of Raft and of volumes.
	reservePercent = 10
	maxReserve     = 2 << 30
	// measureAfter is after how many bytes the free space is measured again.
	measureAfter = 4 << 20
	// syncAfter is after how many bytes a file is synced, so that no sync takes long enough to pass for a hang.
	syncAfter = 64 << 20
)

// Dir is a directory with backups, for one caller at a time.
type Dir struct {
	// base must exist. Nothing outside it is touched, whatever links it holds.
	base string
	// sub is the directory's path relative to base.
	sub  string
	hang hangTimer
}

// NewDir returns a directory at or below base, which is a node's --backup-dir. dir is absolute, or relative to base.
func NewDir(base, dir string) (*Dir, error) {
	if base == "" {
		return nil, errors.New("the node has no --backup-dir; start every voter with one")
	}

	sub := filepath.Clean(dir)
	if filepath.IsAbs(sub) {
		sub, _ = filepath.Rel(base, sub) // an empty path is refused below
	}
	if !filepath.IsLocal(sub) {
		return nil, fmt.Errorf("%s is outside the node's --backup-dir, %s", dir, base)
	}
	return &Dir{base: base, sub: sub}, nil
}

// Location returns the path of a file.
func (d *Dir) Location(name string) string { return filepath.Join(d.base, d.sub, name) }

// OnHang has a function called when the file system has not responded for minutes. A call to a dead file server cannot be
// interrupted, so the caller can only abandon it.
func (d *Dir) OnHang(abandon func(cause error)) {
	d.hang.fire = func() { abandon(fmt.Errorf("%s has not responded for %s", d.Location(""), patience)) }
}

// in calls f with the directory, which it creates below the base.
func (d *Dir) in(f func(*os.Root) error) (err error) {
	d.hang.restart()
	defer d.hang.stop()

	base, err := os.OpenRoot(d.base)
	if err != nil {
		return withHint(err, os.Geteuid())
	}
	defer func() { err = errors.Join(withHint(err, os.Geteuid()), base.Close()) }()

	if err := base.MkdirAll(d.sub, 0o700); err != nil {
		return err
	}
	dir, err := base.OpenRoot(d.sub)
	if err != nil {
		return err
	}
	return errors.Join(f(dir), dir.Close())
}

// withHint adds the remedy to an error that a node with this uid got from the directory.
func withHint(err error, uid int) error {
	switch {
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w; under systemd, add the directory to the unit's ReadWritePaths=", err)
	case errors.Is(err, fs.ErrPermission) && uid == 0:
		return fmt.Errorf("%w; an NFS server treats root as its anonymous user, so export the share with anonuid= and the uid of the directory's owner", err)
	}
	return err
}

// Put stores what write writes under a name, unless verify rejects what is read back. unverified says why a stored
// file could not be read back.
func (d *Dir) Put(ctx context.Context, name string, write func(io.Writer) error, verify func(io.Reader) error) (unverified string, err error) {
	err = d.in(func(dir *os.Root) error {
		partial := name + partialSuffix
		f, err := dir.OpenFile(partial, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600) //archtest:ok it stays inside an os.Root, and is read back before it gets its name
		if err != nil {
			return err
		}

		unverified, err = d.fill(f, write, verify)
		err = errors.Join(err, f.Close())
		if err == nil {
			err = ctx.Err()
		}
		if err == nil {
			err = dir.Rename(partial, name) //archtest:ok fill has synced it
		}
		if err != nil {
			_ = dir.Remove(partial) // or the next attempt does
			return err
		}
		return durable.SyncRoot(dir)
	})
	return unverified, err
}

func (d *Dir) fill(f *os.File, write func(io.Writer) error, verify func(io.Reader) error) (unverified string, err error) {
	d.hang.stop() // the source may be silent for long
	err = write(watchedWriter{&reservingWriter{file: f, dir: d.Location("")}, &d.hang})
	d.hang.restart()
	if err != nil {
		return "", err
	}

	if err := f.Sync(); err != nil {
		return "", err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return "", err
	}

	mismatch, unreadable := readBack(watchedReader{f, &d.hang}, verify)
	if unreadable != nil {
		return unreadable.Error(), nil
	}
	return "", mismatch
}

// reservingWriter fails before it fills a file system.
type reservingWriter struct {
	file *os.File
	dir  string
	// allowed is how many bytes may be written before the next measurement.
	allowed  int
	unsynced int
}

func (w *reservingWriter) Write(p []byte) (int, error) {
	if w.allowed < len(p) {
		usage, err := disk.Usage(w.dir)
		if err != nil {
			return 0, err
		}

		reserve := min(usage.Total*reservePercent/100, maxReserve)
		if usage.Total > 0 && usage.Free < reserve+uint64(len(p)) {
			return 0, fmt.Errorf("less than %d MiB would be left for %s; free space there", reserve>>20, w.dir)
		}
		w.allowed = measureAfter
	}

	if w.unsynced >= syncAfter {
		if err := w.file.Sync(); err != nil {
			return 0, err
		}
		w.unsynced = 0
	}

	w.allowed -= len(p)
	w.unsynced += len(p)
	return w.file.Write(p)
}

// List returns the names of the whole files that begin with a prefix.
func (d *Dir) List(_ context.Context, prefix string) (names []string, err error) {
	err = d.each(prefix, func(_ *os.Root, name string) error {
		if !strings.HasSuffix(name, partialSuffix) {
			names = append(names, name)
		}
		return nil
	})
	return names, err
}

// DeleteUnfinished deletes what interrupted calls of [Dir.Put] have left of files that begin with a prefix.
func (d *Dir) DeleteUnfinished(ctx context.Context, prefix string) error {
	return d.each(prefix, func(dir *os.Root, name string) error {
		if !strings.HasSuffix(name, partialSuffix) || ctx.Err() != nil {
			return nil
		}
		return dir.Remove(name)
	})
}

func (d *Dir) each(prefix string, f func(dir *os.Root, name string) error) error {
	return d.in(func(dir *os.Root) error {
		entries, err := fs.ReadDir(dir.FS(), ".")
		for _, e := range entries {
			if err == nil && e.Type().IsRegular() && strings.HasPrefix(e.Name(), prefix) {
				err = f(dir, e.Name())
			}
		}
		return err
	})
}

// Delete deletes a file.
func (d *Dir) Delete(ctx context.Context, name string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return d.in(func(dir *os.Root) error { return dir.Remove(name) })
}
