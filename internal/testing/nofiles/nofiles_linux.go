package nofiles

import (
	"syscall"
	"testing"
)

// During calls f while this process can open no file. The test must not be parallel.
func During(tb testing.TB, f func()) {
	tb.Helper()
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		tb.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}); err != nil {
		tb.Fatal(err)
	}

	defer func() {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
			tb.Error(err)
		}
	}()
	f()
}
