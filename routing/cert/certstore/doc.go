// Package certstore holds the certificates and ACME challenges that one node's proxy presents.
//
// A [Store] follows the replicated state and opens the sealed private keys in its own goroutine, so that a handshake
// only reads a map. It has only the hosts that a service with HTTPS names, and keeps a host's last certificate if the
// next one cannot be opened. It never asks a leader, so it works without a quorum.
package certstore
