//go:build !unix

package demo

import (
	"errors"
	"syscall"
)

// This system has neither process groups nor these signals. The demos refuse to run on it.

func ownGroup() *syscall.SysProcAttr { return nil }

func (*process) freeze() error { return errors.ErrUnsupported }

func (*process) resume() error { return errors.ErrUnsupported }
