//go:build linux

package instancelog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// copyBuffer is the size of the buffer for bytes that cannot be spliced.
const copyBuffer = 32 << 10

// Pipe is a reading end of an instance's FIFO. While one is open, the FIFO keeps
// its bytes even if the instance exits. It is not safe for concurrent use.
type Pipe struct {
	log Log
	// fd is that of file, whose Fd method would take it out of the runtime's poller.
	fd   int
	file *os.File

	// dropped is how many bytes could not be stored since the last note in the log, and why.
	dropped   int64
	dropCause error
}

// CreatePipe makes a piped log, and returns its reading end and the instance's output. That is
// open for reading too: an instance whose FIFO has no other reader waits, and gets no SIGPIPE.
func (l Log) CreatePipe() (p *Pipe, output *os.File, err error) {
	path := l.path(PipeFile)
	if err := unix.Mkfifo(path, 0o600); err != nil {
		return nil, nil, &fs.PathError{Op: "mkfifo", Path: path, Err: err}
	}
	defer func() {
		if err != nil {
			_ = errors.Join(os.Remove(path), os.Remove(l.path(lockFile)))
		}
	}()

	for _, name := range []string{lockFile, TextFile, timesFile} {
		if err := os.WriteFile(l.path(name), nil, 0o600); err != nil {
			return nil, nil, err
		}
	}

	// Not os.OpenFile, which would make the descriptor non-blocking for the instance.
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	output = os.NewFile(uintptr(fd), path)

	p, err = l.OpenPipe()
	if err != nil {
		return nil, nil, errors.Join(err, output.Close())
	}
	return p, output, nil
}

// OpenPipe opens the FIFO of a log. The error is [fs.ErrNotExist] if the log is plain or finished.
func (l Log) OpenPipe() (*Pipe, error) {
	const flags = unix.O_NONBLOCK | unix.O_CLOEXEC | unix.O_NOFOLLOW
	path := l.path(PipeFile)
	fd, err := unix.Open(path, unix.O_RDONLY|flags, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}

	// The kernel reports that a FIFO has no writers only to a reader that has seen one.
	if writer, err := unix.Open(path, unix.O_WRONLY|flags, 0); err == nil {
		_ = unix.Close(writer)
	}
	return &Pipe{log: l, fd: fd, file: os.NewFile(uintptr(fd), path)}, nil
}

// Grow asks for a larger buffer, which the kernel may refuse.
func (p *Pipe) Grow(bytes int) { _, _ = unix.FcntlInt(uintptr(p.fd), unix.F_SETPIPE_SZ, bytes) }

// Close lets go of the FIFO, which others may go on with.
func (p *Pipe) Close() { _ = p.file.Close() }

// Finish stores the last output of an instance that has exited, and removes its FIFO.
func (p *Pipe) Finish() {
	p.Drain()
	_ = os.Remove(p.log.path(PipeFile))
	p.Close()
}

// isRemoved reports whether the FIFO has lost its name.
func (p *Pipe) isRemoved() bool {
	var st unix.Stat_t
	return unix.Fstat(p.fd, &st) != nil || st.Nlink == 0
}

// waiting returns how many bytes the FIFO holds.
func (p *Pipe) waiting() int {
	n, _ := unix.IoctlGetUint32(p.fd, unix.TIOCINQ)
	return int(n)
}

// Drain moves what the FIFO holds into the log, and returns how much that was. What cannot
// be stored is dropped, so that the instance never waits for a full disk.
func (p *Pipe) Drain() int {
	// The lock comes first: a writer that holds it may be storing the last bytes.
	unlock, err := p.log.lock()
	if err == nil {
		defer unlock()
	}

	total := p.waiting()
	left := total
	for left > 0 && err == nil {
		var n int
		n, err = p.append(left)
		left -= n
	}

	if err != nil && left > 0 {
		p.drop(left, err)
	}
	return total
}

// append moves up to n bytes into the newest file of the log, and rotates that if it is full.
func (p *Pipe) append(n int) (moved int, err error) {
	l := p.log
	if p.isRemoved() {
		return 0, fs.ErrNotExist
	}

	f, err := l.openFile(TextFile, os.O_WRONLY|os.O_CREATE)
	if err != nil {
		return 0, err
	}
	defer f.Close() //nolint:errcheck // the writes have reported their errors

	size := fileSize(f.Name())
	if size >= l.Bytes {
		return 0, l.rotate()
	}
	if p.dropped > 0 {
		return 0, p.noteGap(f, size)
	}

	// The time is stored first, since a record without bytes does no harm. Bytes matter more than their time.
	_ = l.noteTime(l.base() + size)

	moved, err = p.move(f, size, int(min(int64(n), l.Bytes-size)))
	if err == nil && size+int64(moved) >= l.Bytes {
		// At once, or a node of an earlier release would rotate the file in its own way.
		_ = l.rotate()
	}
	return moved, err
}

// move transfers bytes from the FIFO to a file. With splice, each byte is in one of the
// two whenever this process is killed.
func (p *Pipe) move(f *os.File, offset int64, n int) (int, error) {
	at := offset
	moved, err := unix.Splice(p.fd, nil, int(f.Fd()), &at, n, unix.SPLICE_F_NONBLOCK)
	switch {
	case err == nil && moved > 0:
		return int(moved), nil
	case errors.Is(err, unix.EINTR):
		return 0, nil
	case err == nil || errors.Is(err, unix.EAGAIN):
		return n, nil // the instance has read its own output
	case !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOSYS) && !errors.Is(err, unix.EPERM):
		return 0, err
	}

	// The file system or a sandbox has no splice.
	buffer := make([]byte, min(n, copyBuffer))
	read, _ := unix.Read(p.fd, buffer)
	if read <= 0 {
		return n, nil
	}
	written, err := f.WriteAt(buffer[:read], offset)
	if err != nil {
		p.dropped += int64(read - written)
		p.dropCause = err
	}
	return read, err
}

// drop discards up to n bytes of the FIFO.
func (p *Pipe) drop(n int, cause error) {
	p.dropCause = cause
	_ = os.Chtimes(p.log.path(lockFile), time.Time{}, time.Now()) // a sign of progress that needs no space

	buffer := make([]byte, min(n, copyBuffer))
	for n > 0 {
		read, _ := unix.Read(p.fd, buffer[:min(n, len(buffer))])
		if read <= 0 {
			return
		}
		p.dropped += int64(read)
		n -= read
	}
}

// noteGap appends a line that says how much output is missing here. The last block of a
// full disk may have space for it, so it also needs space for output to follow.
func (p *Pipe) noteGap(f *os.File, size int64) error {
	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, size, copyBuffer)
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return err
	}

	cause := p.dropCause
	if failure, ok := errors.AsType[*fs.PathError](cause); ok {
		cause = failure.Err
	}
	note := fmt.Sprintf("\n[paceline: %d bytes of output were dropped: %v]\n", p.dropped, cause)

	_ = p.log.noteTime(p.log.base() + size)
	if _, err := f.WriteAt([]byte(note), size); err != nil {
		return errors.Join(err, f.Truncate(size))
	}
	p.dropped = 0
	return nil
}
