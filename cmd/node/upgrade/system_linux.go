package upgrade

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// inDirectory calls do with a short path of a directory: that of a socket has at most 107 bytes.
func inDirectory(dir string, do func(short string) error) error {
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return &fs.PathError{Op: "open", Path: dir, Err: err}
	}
	defer unix.Close(fd) //nolint:errcheck // only a name
	return do("/proc/self/fd/" + strconv.Itoa(fd))
}

// listenControl opens the control socket of a data directory. It replaces an earlier one in one step.
func listenControl(dataDir string) (l *net.UnixListener, err error) {
	err = inDirectory(dataDir, func(dir string) error {
		path := filepath.Join(dir, socketFile)
		next := path + ".new"
		_ = os.Remove(next) // the listen fails if it is still there

		l, err = net.ListenUnix("unix", &net.UnixAddr{Name: next})
		if err != nil {
			return err
		}
		l.SetUnlinkOnClose(false)

		err = errors.Join(os.Chmod(next, 0o600), os.Rename(next, path)) //archtest:ok a socket, which each start makes again
		if err != nil {
			_ = l.Close()
		}
		return err
	})
	return l, err
}

// dialControl connects to the control socket of a data directory, if the process behind it is the owner's. Otherwise
// the node's user could have root send a token of its own, or talk to another service.
func dialControl(ctx context.Context, dataDir string, owner int) (conn net.Conn, err error) {
	err = inDirectory(dataDir, func(dir string) error {
		conn, err = new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, socketFile))
		return err
	})
	if err != nil {
		return nil, err
	}

	user, err := peerUser(conn.(*net.UnixConn))
	if err == nil && user != owner {
		err = fmt.Errorf("%s belongs to user %d, but the node's token to user %d", socketFile, user, owner)
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

func peerUser(conn *net.UnixConn) (int, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, err
	}

	var peer *unix.Ucred
	var peerErr error
	err = raw.Control(func(fd uintptr) { peer, peerErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if err != nil || peerErr != nil {
		return 0, errors.Join(err, peerErr)
	}
	return int(peer.Uid), nil
}

// writtenFile returns a file below a directory that this process has open for writing, or "". Files without
// a name do not count, nor does the process's own output.
func writtenFile(dir string) (string, error) {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return "", err
	}
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return "", err
	}

	for _, entry := range entries {
		path, _ := os.Readlink("/proc/self/fd/" + entry.Name()) // it may have been closed since
		fd, _ := strconv.Atoi(entry.Name())
		if fd <= unix.Stderr || !strings.HasPrefix(path, dir+"/") {
			continue
		}

		var info unix.Stat_t
		flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
		isWritable := err == nil && flags&unix.O_ACCMODE != unix.O_RDONLY
		if isWritable && unix.Fstat(fd, &info) == nil && info.Mode&unix.S_IFMT == unix.S_IFREG && info.Nlink > 0 {
			return path, nil
		}
	}
	return "", nil
}

// residentBytes returns the memory that this process occupies, or 0 if that is not known.
func residentBytes() int64 {
	text, _ := os.ReadFile("/proc/self/statm")
	var size, pages int64
	_, _ = fmt.Sscan(string(text), &size, &pages)
	return pages * int64(os.Getpagesize())
}

// reapChildren takes the exit status of all children that have ended.
func reapChildren() {
	for {
		pid, _ := unix.Wait4(-1, nil, unix.WNOHANG, nil)
		if pid <= 0 {
			return
		}
	}
}
