package main

import (
	"context"
	"slices"
	"sync"
	"time"
)

// probes write to keys all over the shards, and remember when each request began and ended.
type probes struct {
	keys []string
	stop func() // returns when every request has ended

	mu       sync.Mutex
	requests [][]probeRequest // by key
}

type probeRequest struct {
	began, ended time.Time
	err          error
}

// startProbes sends each key a request soon after its last response. It does not wait long for one: a request that hangs
// at a frozen owner must not hide that the key is served again.
func startProbes(ctx context.Context, s *stack) *probes {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	p := &probes{keys: keysToProbe(), requests: make([][]probeRequest, probedKeys), stop: func() {
		cancel()
		running.Wait()
	}}

	for n := range p.keys {
		running.Go(func() {
			for turn := n; pause(ctx, counterPause) == nil; turn++ {
				done := make(chan struct{})
				running.Go(func() {
					defer close(done)
					p.send(s, turn, n)
				})

				select {
				case <-done:
				case <-time.After(counterPatience):
				}
			}
		})
	}
	return p
}

// keysToProbe returns keys all over the shards.
func keysToProbe() (keys []string) {
	byShard := keysOfShards(counterShards)
	for n := range probedKeys {
		keys = append(keys, byShard[n*probeStride%counterShards])
	}
	return keys
}

func (p *probes) send(s *stack, client, n int) {
	began := time.Now()
	err := s.add(client, p.keys[n])
	request := probeRequest{began, time.Now(), err}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests[n] = append(p.requests[n], request)
}

// recovery returns how long after a moment the last key had its first acknowledgement of a write that began later.
func (p *probes) recovery(since time.Time) (longest time.Duration, isComplete bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, requests := range p.requests {
		first := slices.IndexFunc(requests, func(r probeRequest) bool { return r.err == nil && r.began.After(since) })
		if first < 0 {
			return 0, false
		}
		longest = max(longest, requests[first].ended.Sub(since))
	}
	return longest, true
}

// longestWait returns the time of a key's slowest request that has ended after a moment.
func (p *probes) longestWait(n int, since time.Time) (longest time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, r := range p.requests[n] {
		if r.ended.After(since) {
			longest = max(longest, r.ended.Sub(r.began))
		}
	}
	return longest
}

// failures returns how many requests have failed, and one of their errors.
func (p *probes) failures() (count int, example error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, r := range slices.Concat(p.requests...) {
		if r.err != nil {
			count++
			example = r.err
		}
	}
	return count, example
}
