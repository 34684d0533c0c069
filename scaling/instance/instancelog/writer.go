//go:build linux

package instancelog

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// The node starts a writer as
//
//	BINARY log-writer DIR BYTES FILES
//
// and names the instances below DIR on its standard input, one a line. An empty line says
// that it has all which run, and can replace the writer of an earlier node process. The
// writer exits when its input has ended and none of its instances has output open.
const (
	writerCommand = "log-writer"
	// writerLockFile in DIR is locked by the newest writer, which tells the next its pid.
	writerLockFile = ".writer.lock"
)

const (
	// batchPause follows a batch of less than smallBatch bytes. It bounds the work for an
	// instance that writes line by line, and is the precision of times.
	batchPause = 5 * time.Millisecond
	smallBatch = 8 << 10
	// removalCheck is how often a quiet FIFO is checked for having been removed.
	removalCheck = 10 * time.Second
	// A writer that was killed gets replaceTries pauses to release its lock.
	replaceTries = 500
	replacePause = 20 * time.Millisecond
	// writerGCPercent keeps the heap near 1 MiB.
	writerGCPercent = 25
)

// hasWriter is set once the binary is known to call [InitWriter].
var hasWriter atomic.Bool

// InitWriter must be called at the start of main. If the process was started as a log writer, it
// does that work and exits. A binary that never calls it, such as a test, is never started as one.
func InitWriter() {
	if len(os.Args) < 2 || os.Args[1] != writerCommand {
		hasWriter.Store(true)
		return
	}

	limits, ok := parseWriterArgs(os.Args[2:])
	if !ok {
		fmt.Fprintln(os.Stderr, "log-writer is started by a node; to read logs, use: paceline logs GROUP")
		os.Exit(2)
	}

	// Signals that are meant for all of a node's processes must not cost the last output of instances.
	signal.Ignore(unix.SIGTERM, unix.SIGHUP, unix.SIGINT)
	runtime.GOMAXPROCS(min(2, runtime.GOMAXPROCS(0)))
	debug.SetGCPercent(writerGCPercent)
	_ = os.WriteFile("/proc/self/comm", []byte("paceline-logs"), 0) // it would be "exe"

	runWriter(limits)
	os.Exit(0)
}

// HasWriter reports whether this binary can be started as a log writer.
func HasWriter() bool { return hasWriter.Load() }

// parseWriterArgs returns the limits of logs, with the directory of all instances as Dir.
func parseWriterArgs(args []string) (Log, bool) {
	if len(args) != 3 {
		return Log{}, false
	}
	bytes, _ := strconv.ParseInt(args[1], 10, 64)
	files, _ := strconv.Atoi(args[2])
	return Log{Dir: args[0], Bytes: bytes, Files: files}, filepath.IsAbs(args[0]) && bytes > 0 && files > 0
}

func runWriter(limits Log) {
	var followers sync.WaitGroup
	defer followers.Wait()

	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		id := input.Text()
		if id == "" {
			go replaceWriter(limits.path(writerLockFile))
			continue
		}
		if driver.CheckID(id) != nil {
			continue
		}

		l := limits
		l.Dir = limits.path(id)
		p, err := l.OpenPipe()
		if err == nil {
			followers.Go(p.follow)
		} else if !errors.Is(err, os.ErrNotExist) && !errors.Is(err, unix.EACCES) {
			os.Exit(1) // the node drains the pipes, and tries another writer
		}
	}
}

// follow drains a FIFO until it has no writers or is removed.
func (p *Pipe) follow() {
	defer p.Close()
	conn, err := p.file.SyscallConn()
	if err != nil {
		return
	}

	for !p.isRemoved() {
		var events int16
		_ = p.file.SetReadDeadline(time.Now().Add(removalCheck))
		err := conn.Read(func(uintptr) bool {
			events = p.poll()
			return events != 0
		})

		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			continue
		case err != nil || events&unix.POLLIN == 0:
			return
		case p.Drain() < smallBatch:
			time.Sleep(batchPause)
		}
	}
}

// poll returns the present events of the FIFO.
func (p *Pipe) poll() int16 {
	fds := []unix.PollFd{{Fd: int32(p.fd), Events: unix.POLLIN}}
	for {
		if _, err := unix.Poll(fds, 0); !errors.Is(err, unix.EINTR) {
			return fds[0].Revents
		}
	}
}

// replaceWriter kills the writer that holds a lock, and keeps the lock until this process exits.
func replaceWriter(path string) {
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0)
	if err != nil {
		return
	}

	for range replaceTries {
		if unix.FcntlFlock(uintptr(fd), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}) == nil {
			return
		}
		killHolder(fd)
		time.Sleep(replacePause)
	}
}

// killHolder kills the process that has locked a file, and not another one that got its number since.
func killHolder(fd int) {
	pid := lockHolder(fd)
	if pid <= 0 { // it is gone, or in another PID namespace
		return
	}

	holder, err := os.FindProcess(pid)
	if err != nil {
		return
	}
	defer holder.Release() //nolint:errcheck // it only closes a pidfd

	if lockHolder(fd) == pid {
		_ = holder.Kill()
	}
}

func lockHolder(fd int) int {
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	if unix.FcntlFlock(uintptr(fd), unix.F_GETLK, &lock) != nil || lock.Type == unix.F_UNLCK {
		return 0
	}
	return int(lock.Pid)
}
