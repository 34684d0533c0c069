//go:build !linux

package socket

import "errors"

// BindToDevice fails on systems without SO_BINDTODEVICE.
func BindToDevice(uintptr, string) error { return errors.ErrUnsupported }

// LookUpDevice fails where BindToDevice does.
func LookUpDevice(string) (int, error) { return 0, errors.ErrUnsupported }
