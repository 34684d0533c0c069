//go:build !linux

package process

import (
	"errors"
	"runtime"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// New says that this system cannot run instances: adoption and limits rest on
// what Linux tells about processes.
func New(Config) (driver.Driver, error) {
	return nil, fsm.Errorf(fsm.Unavailable, "driver", Name, "requires Linux, but this node runs %s", runtime.GOOS)
}

// CanRunAs says that no instances run here.
func CanRunAs(int, int) error { return errors.ErrUnsupported }

// Prioritise does nothing where no instances run.
func Prioritise() error { return nil }
