// Package peer is the port between nodes: handshakes, calls and streams.
//
// This package is not meant for users. Its exported names are only kept compatible.
package peer
