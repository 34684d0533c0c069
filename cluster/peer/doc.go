// Package peer is the port between nodes: handshakes, calls and streams.
package peer
