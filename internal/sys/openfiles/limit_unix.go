//go:build unix

package openfiles

import "syscall"

// Limit is how many files this process may have open.
func Limit() uint64 {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return 1024 // what most systems give at least
	}
	return l.Cur
}
