//go:build !linux

package proxy

import "errors"

// bindToDevice fails on systems without SO_BINDTODEVICE.
func bindToDevice(uintptr, string) error { return errors.ErrUnsupported }

// lookUpDevice fails where bindToDevice does.
func lookUpDevice(string) (int, error) { return 0, errors.ErrUnsupported }
