package storetest

import (
	"context"
	"time"
)

// SilentPeers are [sharding.Peers] whose connections reveal nothing, so that only probes find a lost store.
type SilentPeers struct{}

// Disconnected implements [sharding.Peers].
func (SilentPeers) Disconnected(string) bool { return false }

// HeardWithin implements [sharding.Peers].
func (SilentPeers) HeardWithin(string, time.Duration) bool { return false }

// StreamEnded implements [sharding.Peers].
func (SilentPeers) StreamEnded() <-chan struct{} { return nil }

// RefusesConnections implements [sharding.Peers].
func (SilentPeers) RefusesConnections(context.Context, string) bool { return false }
