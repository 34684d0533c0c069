//go:build !linux

package watchdog

import (
	"errors"
	"syscall"
)

// Watchdog guards one command, on Linux.
type Watchdog struct{}

// Start says that this system has no watchdogs.
func Start(int, syscall.Conn) (*Watchdog, error) { return nil, errors.ErrUnsupported }

// ReleaseInput does nothing.
func (*Watchdog) ReleaseInput() {}

// Trigger does nothing.
func (*Watchdog) Trigger() {}

// Dismiss does nothing.
func (*Watchdog) Dismiss() {}
