// Package shortage recognizes the errors of a node that is out of file descriptors, memory, processes or local ports.
// Such an error says nothing about the instance, file or directory that the node was checking.
package shortage

import (
	"errors"
	"os"
	"syscall"
)

// Cause returns the shortage in an error's chain, or nil.
func Cause(err error) error {
	for _, errno := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOBUFS, syscall.EAGAIN, syscall.EADDRNOTAVAIL} {
		if errors.Is(err, errno) {
			return errno
		}
	}
	return nil
}

// Is reports whether an error is caused by a shortage.
func Is(err error) bool { return Cause(err) != nil }

// Probe returns the shortage that keeps this process from opening a file now, or nil.
func Probe() error {
	f, err := os.Open(os.DevNull)
	if err != nil {
		return Cause(err)
	}

	_ = f.Close() // nothing was written
	return nil
}
