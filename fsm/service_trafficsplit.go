package fsm

import (
	"math/bits"
	"time"

	"github.com/zeebo/xxh3"
)

// Pool is a set of a group's instances that gets a share of its traffic.
type Pool uint8

// The pools of a [TrafficSplit].
const (
	// PoolStable has the old instances, and all instances of a group without a split.
	PoolStable Pool = iota
	// PoolCanary has the instances of the new release.
	PoolCanary
	// PoolBaseline has old instances that are as fresh as the canaries, and get the same share.
	PoolBaseline
	// NumPools is the number of pools.
	NumPools
)

// TrafficSplit says how a rollout divides the traffic of its group. The zero value divides nothing.
type TrafficSplit struct {
	// New is the release that is rolled out.
	New Release
	// Share is the percentage for New: 0 to 50, or 100.
	Share int
	// Since identifies the measurement: proxies count anew whenever it changes.
	Since time.Time
	// Control is the ID of an old instance that shares the traffic of New after a switch, for a comparison.
	Control string
}

// TrafficSplit returns the split of a group. It follows from the rollout that is under way, so
// no share outlives its rollout.
func (s *State) TrafficSplit(group string) TrafficSplit { return s.LastRollout(group).trafficSplit() }

func (r *Rollout) trafficSplit() TrafficSplit {
	if r == nil || r.State.Terminal() || r.NextShare() == 0 && !r.HasSwitched() {
		return TrafficSplit{}
	}
	return TrafficSplit{New: r.To, Share: r.Share, Since: r.ShareSince.UTC(), Control: r.Watch.Instance}
}

// IsZero reports whether traffic is not divided.
func (t TrafficSplit) IsZero() bool { return t.New.IsZero() }

// IsJudged reports whether canaries and their baseline get traffic.
func (t TrafficSplit) IsJudged() bool { return t.Share > 0 && t.Share < AllTraffic }

// Main returns the pool for clients that cannot follow shares, such as those of DNS.
func (t TrafficSplit) Main() Pool {
	if t.Share == AllTraffic {
		return PoolCanary
	}
	return PoolStable
}

// PoolOf returns the pool of an instance.
func (t TrafficSplit) PoolOf(i *Instance) Pool {
	switch {
	case t.IsZero():
		return PoolStable
	case i.Release() == t.New, t.Control != "" && i.ID == t.Control:
		return PoolCanary
	case i.BaselineOf == t.New.Rollout:
		return PoolBaseline
	}
	return PoolStable
}

// PoolAt returns the pool for an evenly distributed number, by its high bits. A number
// that leads to the canaries does so at every greater share.
func (t TrafficSplit) PoolAt(point uint64) Pool {
	switch percent, _ := bits.Mul64(point, AllTraffic); {
	case int(percent) < t.Share:
		return PoolCanary
	case int(percent) >= AllTraffic-t.Share:
		return PoolBaseline
	}
	return PoolStable
}

// HashPoint returns the number for [TrafficSplit.PoolAt] of a client's hash. It is the same
// throughout a rollout, and differs in the next, so that other clients try that one first.
func (t TrafficSplit) HashPoint(hash uint64) uint64 { return hashNumber(hash, uint64(t.New.Rollout)) }

// SessionPoint is [TrafficSplit.HashPoint] for the key of a session.
func (t TrafficSplit) SessionPoint(key [16]byte) uint64 { return t.HashPoint(xxh3.Hash(key[:])) }

// Resolve returns the pool that takes the traffic meant for one: itself if it can serve, else
// the main pool, else old instances, and canaries as the last resort.
func (t TrafficSplit) Resolve(want Pool, canServe func(Pool) bool) Pool {
	for _, p := range [...]Pool{want, t.Main(), PoolStable, PoolBaseline, PoolCanary} {
		if canServe(p) {
			return p
		}
	}
	return want
}
