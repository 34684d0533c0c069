//go:build unix

package devdir

import (
	"errors"
	"os"
	"syscall"
)

// lock waits for a file's lock, and reports whether it has got it.
func lock(f *os.File) bool { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX) == nil }

// tryLock takes a file's lock if that is free.
func tryLock(f *os.File) bool {
	return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil
}

// isLocked reports whether a dev holds the lock of a file. It asks for a shared lock, so that two callers do not see each other.
func isLocked(path string) bool {
	f, err := os.Open(path) //archtest:ok a lock
	if err != nil {
		return false
	}
	defer f.Close() //nolint:errcheck // it only releases the lock

	return errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}
