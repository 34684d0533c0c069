//go:build unix

package instancelog

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// A log is one stream of bytes, of which rotation has put older parts away:
//
//	log.3 | log.2 | log.1 | log
//	                      ^ base: how many bytes were written before
const (
	// TextFile is the newest part of the text.
	TextFile = "log"
	// PipeFile is the FIFO that the instance writes to.
	PipeFile = "output"

	baseFile = "log.base"
	// nextBaseFile exists while a rotation is under way.
	nextBaseFile = "log.base.new"
	// lockFile orders the processes that read and write a log. A plain log has none.
	lockFile = "log.lock"
)

const (
	// lockWait bounds the wait for a log that a frozen process has locked.
	lockWait = 30 * time.Second
	lockPoll = time.Millisecond
)

// Log is the output of one instance on disk. It is piped if [Log.CreatePipe] has made
// it. Otherwise it is plain: the instance appends to [TextFile] by itself.
type Log struct {
	// Dir is the instance's directory.
	Dir string
	// Bytes is the size at which a file is rotated, Files how many rotated files are kept.
	Bytes int64
	Files int
}

func (l Log) path(name string) string { return filepath.Join(l.Dir, name) }

// rotated returns the path of an older part of the text; 1 is the newest.
func (l Log) rotated(k int) string { return l.path(TextFile + "." + strconv.Itoa(k)) }

// openFile opens one of the log's files, and never follows a link.
func (l Log) openFile(name string, flag int) (*os.File, error) {
	return os.OpenFile(l.path(name), flag|unix.O_NOFOLLOW, 0o600)
}

// lock takes a piped log for the caller alone, and completes a rotation that a
// killed process has left. For a plain log the error is [fs.ErrNotExist].
func (l Log) lock() (unlock func(), err error) {
	f, err := l.openFile(lockFile, os.O_RDWR)
	if err != nil {
		return nil, err
	}
	fd := int(f.Fd())
	unlock = func() {
		_ = unix.Flock(fd, unix.LOCK_UN) // a child that is being forked shares the descriptor
		_ = f.Close()
	}

	for deadline := time.Now().Add(lockWait); ; time.Sleep(lockPoll) {
		err = unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB)
		if !errors.Is(err, unix.EWOULDBLOCK) || time.Now().After(deadline) {
			break
		}
	}
	if err != nil {
		unlock()
		return nil, &fs.PathError{Op: "lock", Path: f.Name(), Err: err}
	}

	if exists(l.path(nextBaseFile)) {
		_ = l.rotate() // the next append reports what is wrong
	}
	return unlock, nil
}

// rotate puts the newest part of a piped log away. Called again after it was
// interrupted at any step, it completes the same rotation.
func (l Log) rotate() error {
	text, next := l.path(TextFile), l.path(nextBaseFile)
	if exists(text) {
		if err := l.shift(); err != nil {
			return err
		}
		if err := writeBase(next, l.base()+fileSize(text)); err != nil {
			return errors.Join(err, os.Remove(next))
		}
		if err := os.Rename(text, l.rotated(1)); err != nil {
			return err
		}
	}
	if err := os.Rename(next, l.path(baseFile)); err != nil {
		return err
	}
	return os.WriteFile(text, nil, 0o600)
}

// shift frees the name of the newest rotated file. It moves only the files before
// the first free name, so repeating it drops nothing more.
func (l Log) shift() error {
	free := 1
	for free < l.Files && exists(l.rotated(free)) {
		free++
	}
	if err := os.Remove(l.rotated(free)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	for k := free; k > 1; k-- {
		if err := os.Rename(l.rotated(k-1), l.rotated(k)); err != nil {
			return err
		}
	}
	return nil
}

// RotatePlain puts a plain log away if it has grown too large. Its instance never
// reopens it, so the file is copied and truncated; what is written between the two is
// lost. The caller keeps readers out. A piped log is left alone.
func (l Log) RotatePlain() error {
	if exists(l.path(lockFile)) {
		return nil
	}

	text := l.path(TextFile)
	info, err := os.Stat(text)
	if err != nil || info.Size() < l.Bytes {
		return err
	}

	if err := l.shift(); err != nil {
		return err
	}
	if err := copyEnd(text, l.rotated(1), info.Size(), l.Bytes); err != nil {
		return err
	}

	// What a busy instance has written since the copy goes; it counts.
	base := l.base() + max(info.Size(), fileSize(text))
	if err := os.Truncate(text, 0); err != nil {
		return err
	}
	return writeBase(l.path(baseFile), base)
}

// copyEnd copies the last bytes of a file, about limit of them. What is written
// meanwhile is copied too, so that as little as can be is lost.
func copyEnd(from, to string, size, limit int64) error {
	src, err := os.Open(from)
	if err != nil {
		return err
	}
	defer src.Close() //nolint:errcheck // only read

	dst, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	skip := max(0, size-limit)
	_, err = io.Copy(dst, io.NewSectionReader(src, skip, 2*limit))
	return errors.Join(err, dst.Close())
}

// base is how many bytes of the log have been put away.
func (l Log) base() int64 {
	b, err := os.ReadFile(l.path(baseFile))
	if err != nil {
		return 0
	}
	n, _ := strconv.ParseInt(string(b), 10, 64)
	return max(0, n)
}

func writeBase(path string, base int64) error {
	return os.WriteFile(path, []byte(strconv.FormatInt(base, 10)), 0o600)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func fileSize(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}
