//go:build !linux

package upgrade

import (
	"context"
	"errors"
	"net"
	"os"
)

// Only Linux has upgrades in place: elsewhere, instances end with their node's process.

type channel struct{}

func newChannel() (channel, *os.File, error) { return channel{}, nil, errors.ErrUnsupported }

func inheritChannel() (channel, error) { return channel{}, errors.ErrUnsupported }

func (channel) send(message, *os.File) error { return errors.ErrUnsupported }

func (channel) receive() (message, *os.File, error) { return message{}, nil, errors.ErrUnsupported }

func (channel) closeWrite() {}

func (channel) close() {}

func listenControl(string) (net.Listener, error) { return nil, errors.ErrUnsupported }

func dialControl(context.Context, string, int) (net.Conn, error) { return nil, errors.ErrUnsupported }

func writtenFile(string) (string, error) { return "", errors.ErrUnsupported }

func residentBytes() int64 { return 0 }

func reapChildren() {}
