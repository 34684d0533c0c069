//go:build !unix

package socket

import (
	"errors"
	"os"
	"syscall"
)

func duplicate(syscall.Conn, string) (*os.File, error) { return nil, errors.ErrUnsupported }
