package proxy

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// No plan says when an owner has loaded its shard, so a refused request is sent again after a pause. Hundreds of requests
// can wait for one load, and their attempts must not take the CPU that it needs. So the pause grows with their number,
// and the first one that is served wakes the others.
const (
	// pausePerHeld lets the requests of a service make 50 attempts a second together, until the pause is longestPause.
	pausePerHeld = 20 * time.Millisecond
	longestPause = 5 * time.Second
)

// loadSignals wakes the requests that wait for an owner to load a shard.
type loadSignals struct {
	mu      sync.Mutex
	byShard map[int]chan struct{}
}

// next returns a channel that is closed when a refused request for a shard is next served.
func (s *loadSignals) next(shard int) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byShard == nil {
		s.byShard = map[int]chan struct{}{}
	}
	if s.byShard[shard] == nil {
		s.byShard[shard] = make(chan struct{})
	}
	return s.byShard[shard]
}

func (s *loadSignals) signal(shard int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if loaded := s.byShard[shard]; loaded != nil {
		close(loaded)
		delete(s.byShard, shard)
	}
}

// awaitChange waits for the next plan, or for a pause. A refused request ignores plans that leave its shard as it is.
func (k *picker) awaitChange(ctx context.Context, most time.Duration) {
	svc, first := k.t.service, k.p.timing.firstPause
	longest := max(first, lastPause)
	isRefused := k.attempts.Last() == retry.RefusedByOwner
	var loaded <-chan struct{}
	if isRefused {
		longest = max(longest, min(time.Duration(svc.held.Load())*pausePerHeld, longestPause))
		loaded = svc.loads.next(k.shard.tenure.shard)
	}
	k.pause = async.Backoff{First: first, Max: longest}.Next(k.pause)

	over := time.After(min(k.pause, most))
	for t := k.t; ; {
		select {
		case <-t.replaced:
			if t = k.newest(); isRefused && k.hasSameTenure(t) {
				continue
			}
		case <-loaded:
		case <-over:
		case <-ctx.Done():
		}
		return
	}
}

// hasSameTenure reports whether a target, which may be nil, would send the request to the same owner in the same epoch.
func (k *picker) hasSameTenure(t *target) bool {
	if t == nil || t.shards == nil || t.service != k.t.service {
		return false
	}

	present, err := t.shards.tenureOf(k.shard.key)
	return err == nil && present == k.shard.tenure && !t.shards.isMoving(present.shard)
}
