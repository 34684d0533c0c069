//go:build !linux

package socket

import (
	"errors"
	"net"
	"time"
)

// BindToDevice fails on systems without SO_BINDTODEVICE.
func BindToDevice(uintptr, string) error { return errors.ErrUnsupported }

// LookUpDevice fails where BindToDevice does.
func LookUpDevice(string) (int, error) { return 0, errors.ErrUnsupported }

// LimitUnsent does nothing on systems without cgroups.
func LimitUnsent(*net.TCPConn, int) {}

// AckNow does nothing on systems without TCP_QUICKACK.
func AckNow(any) {}

// limitUnacknowledged does nothing on systems without TCP_USER_TIMEOUT.
func limitUnacknowledged(*net.TCPConn, time.Duration) {}

// KeepAliveListenConfig leaves TCP keep-alive to package net, which sets it for each connection.
func KeepAliveListenConfig() *net.ListenConfig { return new(net.ListenConfig) }

// PeerHasClosed is always false on systems without POLLRDHUP.
func PeerHasClosed(uintptr) bool { return false }
