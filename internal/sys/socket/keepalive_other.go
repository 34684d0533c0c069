//go:build !linux

package socket

import "net"

// KeepAliveListenConfig leaves TCP keep-alive to package net, which sets it for each connection.
func KeepAliveListenConfig() *net.ListenConfig { return new(net.ListenConfig) }
