//go:build !linux

package proxy

import "net"

// tlsListenConfig leaves TCP keep-alive to package net, which sets it for each connection.
func tlsListenConfig() *net.ListenConfig { return new(net.ListenConfig) }
