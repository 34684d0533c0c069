//go:build linux

package process

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// A graceful stop signals the first process alone, because its children may be
// doing the work of requests that it wants to finish:
//
//	0                        timeout/2                      timeout
//	├── first process ───────┼── all others ────────────────┼── SIGKILL
//	     └─ when it exits: all others at once
//
// The others are signalled at half time for a wrapper that traps the signal and
// waits for its child. None of them gets the signal twice, since many programs
// take the second one as an order to exit immediately.

// shutdown is the progress of an instance's stop. Its zero value is none.
type shutdown struct {
	// isContained says that the instance's cgroups had its first process when the stop began.
	isContained atomic.Bool

	mu       sync.Mutex
	signal   syscall.Signal
	deadline time.Time
	// signalled has the start times, by pid, of the processes that have the signal.
	signalled map[int]uint64
}

// begin notes a stop. A repeated one can only bring the deadline forward.
func (s *shutdown) begin(sig syscall.Signal, timeout time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.signal != sig {
		s.signal = sig
		s.signalled = map[int]uint64{}
	}

	deadline := time.Now().Add(timeout)
	if s.deadline.IsZero() || deadline.Before(s.deadline) {
		s.deadline = deadline
	}
}

// hasTimeLeft reports whether a stop has begun and its timeout has not passed.
func (s *shutdown) hasTimeLeft() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Before(s.deadline)
}

// send signals those of some processes that do not have the signal yet.
func (s *shutdown) send(processes []procStat) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, p := range processes {
		if s.signalled[p.pid] != p.start {
			s.signalled[p.pid] = p.start
			signalExactly(p, s.signal)
		}
	}
}

// others lists the living processes of an instance except its first. Its cgroups save looking at every process of
// the machine; one that leaves them during the stop is killed at the end.
func (i *instance) others() []procStat {
	r := i.record()

	var candidates []int
	if i.shutdown.isContained.Load() {
		candidates = cgroupMembers(r.Cgroup)
	} else {
		candidates = pids()
	}
	return slices.DeleteFunc(leftoversAmong(candidates, i.dir, &r), func(p procStat) bool { return p.pid == r.PID })
}

// isContained reports whether an instance's cgroup has all of its processes. One that began before the cgroup may not be there.
func isContained(dir string, r *record) bool {
	members := cgroupMembers(r.Cgroup)
	isOutside := func(p procStat) bool { return !slices.Contains(members, p.pid) }
	return slices.Contains(members, r.PID) && !slices.ContainsFunc(leftovers(dir, r), isOutside)
}

// stopGracefully signals an instance, and reports whether it has ended within the timeout.
func (d *Driver) stopGracefully(ctx context.Context, i *instance, sig syscall.Signal, s driver.StopSpec) (bool, error) {
	r := i.record()
	i.shutdown.isContained.Store(isContained(i.dir, &r))
	i.shutdown.begin(sig, s.Timeout)

	others := i.others
	if s.HeadStart > 0 {
		earlier := i.others()
		others = func() []procStat { return earlier }
	}
	signalExactly(procStat{pid: r.PID, start: r.Start}, sig)

	var headStart time.Duration
	if !s.SignalAll {
		headStart = cmp.Or(s.HeadStart, s.Timeout/2)
	}
	done, err := d.within(ctx, i, headStart)
	if done || err != nil {
		return done, err
	}

	i.killExecs()
	i.shutdown.send(others())
	return d.within(ctx, i, s.Timeout-headStart)
}

// awaitOthers gives the other processes of a stopping instance, whose first has
// exited, the signal and the rest of the timeout. It returns false if the driver closes.
func (d *Driver) awaitOthers(i *instance) bool {
	if !i.shutdown.hasTimeLeft() {
		return true
	}

	// What they start from now on, to clean up for example, is waited for but not signalled.
	left := i.others()
	i.shutdown.send(left)

	for len(left) > 0 && i.shutdown.hasTimeLeft() {
		if !async.Sleep(d.ctx, shutdownPoll) {
			return false
		}

		left = slices.DeleteFunc(left, func(p procStat) bool { return !runs(p.pid, p.start) })
		if len(left) == 0 {
			left = i.others()
		}
	}
	return true
}
