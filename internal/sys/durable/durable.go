// Package durable is the one way out for files (ADR 68). A file is written under a temporary name, synced and renamed,
// and then its directory is synced. So a crash leaves the old file or the whole new one, and success means that the
// new one survives a power cut.
//
// It replaces whatever is at a path. Package userfile adds the rules for paths that users name.
package durable

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// maxStem is how much of a file's name its temporary name repeats. Most file systems allow 255 bytes.
const maxStem = 200

// WriteFile replaces a file that only this user can read, in a directory that belongs to the program. Calls for one path
// must not overlap: they share the temporary name PATH.tmp, so that crashes leave at most one such file.
func WriteFile(path string, content []byte) error {
	if err := replace(path, content, (*File).close); err != nil {
		return err
	}
	return SyncDir(parent(path))
}

// WriteUnsynced is [WriteFile] for a file that must outlive the process, but may be lost or empty after a power cut.
func WriteUnsynced(path string, content []byte) error {
	return replace(path, content, func(f *File) error { return f.temp.Close() })
}

func replace(path string, content []byte, finish func(*File) error) error {
	f, err := open(path+".tmp", os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer f.Discard()

	if _, err := f.Write(content); err != nil {
		return err
	}
	if err := finish(f); err != nil {
		return err
	}
	return f.rename(path)
}

// File is a file that has only a temporary name until it is committed. Its owner defers [File.Discard].
// It may be in any directory, also in one that cannot be synced.
type File struct {
	temp *os.File
	// isDone says that the temporary name is no longer this file's to remove.
	isDone bool

	isClosed bool
	closeErr error
}

// Create begins a file beside path, under the name PATH.part-RANDOM. The umask applies to perm.
func Create(path string, perm fs.FileMode) (*File, error) {
	dir, stem := filepath.Split(path)
	stem = strings.ToValidUTF8(stem[:min(len(stem), maxStem)], "")

	return open(dir+stem+".part-"+rand.Text()[:10], os.O_EXCL, perm)
}

func open(temp string, flag int, perm fs.FileMode) (*File, error) {
	f, err := os.OpenFile(temp, os.O_CREATE|os.O_WRONLY|flag, perm)
	if err != nil {
		return nil, err
	}
	return &File{temp: f}, nil
}

// Write implements [io.Writer].
func (f *File) Write(p []byte) (int, error) { return f.temp.Write(p) }

// Chmod sets the file's mode, whatever the umask.
func (f *File) Chmod(mode fs.FileMode) error { return f.temp.Chmod(mode) }

// Commit gives the file a name in its directory. It replaces what has that name.
func (f *File) Commit(path string) error {
	if err := f.close(); err != nil {
		return err
	}
	if err := f.rename(path); err != nil {
		return err
	}
	return syncDirIfPossible(parent(path))
}

func (f *File) rename(path string) error {
	err := os.Rename(f.temp.Name(), path)
	f.isDone = err == nil
	return err
}

// CommitNew is [File.Commit], but fails with [fs.ErrExist] if anything has the name, also a dangling link.
// The file can then be committed under another name.
func (f *File) CommitNew(path string) error {
	if err := f.close(); err != nil {
		return err
	}

	err := link(f.temp.Name(), path)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		err = renameNew(f.temp.Name(), path)
	}
	if err != nil {
		return err
	}

	f.Discard()
	return syncDirIfPossible(parent(path))
}

// renameNew is for file systems without hard links, such as FAT. It reserves the name with an empty file.
func renameNew(from, to string) error {
	reserved, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}

	err = reserved.Close()
	if err == nil {
		err = os.Rename(from, to)
	}
	if err != nil {
		_ = os.Remove(to)
	}
	return err
}

// close syncs and closes the file once. A second sync could succeed although the first one has lost data.
func (f *File) close() error {
	if !f.isClosed {
		f.isClosed = true
		f.closeErr = errors.Join(fsync(f.temp), f.temp.Close())
	}
	return f.closeErr
}

// Keep leaves a file that could not be committed under its temporary name, and returns that name. It returns "" if
// the file has its final name already.
func (f *File) Keep() string {
	if f.isDone {
		return ""
	}

	// The caller is already reporting a failure, and what is there beats nothing.
	f.isDone = true
	_ = f.close()
	_ = SyncDir(parent(f.temp.Name()))
	return f.temp.Name()
}

// Discard removes the file, unless it was committed or kept.
func (f *File) Discard() {
	if f.isDone {
		return
	}

	f.isDone = true
	_ = f.temp.Close()
	_ = os.Remove(f.temp.Name())
}
