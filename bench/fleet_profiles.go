package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// profileTargets are nodes by the role that names their files.
type profileTargets map[string]*agent

func (a *agents) leaderAndFollower() profileTargets {
	return profileTargets{"leader": a.leader, "follower": a.follower()}
}

// startProfiles records CPU profiles, if they are asked for, until stop is called. The length of a phase is not known
// in advance, so they come in pieces of a few seconds, which "go tool pprof" merges: DIR/50-rollout-leader-*.cpu.
func (f *fleetRun) startProfiles(ctx context.Context, phase string, targets profileTargets) (stop func()) {
	if f.profiles == "" {
		return func() {}
	}

	recording, finish := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for role, n := range targets {
		prefix := filepath.Join(f.profiles, fmt.Sprintf("%d-%s-%s-%s", len(f.agents.nodes), phase, role, n.name))
		wg.Go(func() {
			piece := 1
			_ = poll(recording, quickPoll, func() bool { // a node that does not run yet is asked again
				if recording.Err() == nil && f.saveProfile(ctx, n, fmt.Sprintf("%s-%03d.cpu", prefix, piece)) {
					piece++
				}
				return false
			})
		})
	}

	return func() {
		finish()
		wg.Wait()
	}
}

// saveProfile records one piece, and reports whether it has been saved.
func (f *fleetRun) saveProfile(ctx context.Context, n *agent, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, profileSeconds*time.Second+writeDeadline)
	defer cancel()

	const gzipMagic = "\x1f\x8b" // anything else is an error message
	profile, err := n.profile(ctx, fmt.Sprintf("profile?seconds=%d", profileSeconds))
	if err != nil || !bytes.HasPrefix(profile, []byte(gzipMagic)) {
		return false
	}

	if err := os.WriteFile(name, profile, 0o644); err != nil {
		f.log("%v", err)
		return false
	}
	return true
}
