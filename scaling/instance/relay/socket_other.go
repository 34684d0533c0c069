//go:build !linux

package relay

import (
	"errors"
	"net"
)

// Elsewhere the engine runs in a virtual machine, which a descriptor cannot enter.

func listenIn(string) (*net.UnixListener, error) { return nil, errors.ErrUnsupported }

func sendConn(*net.UnixConn, *net.TCPConn, string) error { return errors.ErrUnsupported }

func receiveConn(*net.UnixConn) (*net.TCPConn, string, error) { return nil, "", errors.ErrUnsupported }
