//go:build unix

package devdir

import (
	"os"
	"syscall"
)

// lock waits for a file's lock, and reports whether it has got it.
func lock(f *os.File) bool { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX) == nil }

// tryLock takes a file's lock if that is free.
func tryLock(f *os.File) bool {
	return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil
}
