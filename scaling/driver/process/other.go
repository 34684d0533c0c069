//go:build !linux

package process

import (
	"errors"
	"runtime"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// New says that this system needs [NewPortable]: adoption and limits rest on
// what Linux tells about processes.
func New(Config) (driver.Driver, error) {
	return nil, fsm.Errorf(fsm.Unavailable, "driver", Name, "requires Linux, but this node runs %s", runtime.GOOS).
		WithHint("for development, accept instances without isolation with --portable-driver")
}

// CanRunAs says that instances cannot have another user here.
func CanRunAs(int, int) error { return errors.ErrUnsupported }

// Prioritise does nothing on this system.
func Prioritise() error { return nil }
