//go:build linux

package process

import (
	"cmp"
	"context"
	"maps"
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
//
// The progress is in the instance's record. After a restart of the node the timeout
// begins again, and only processes that ran before the stop can still get the signal.

// shutdown is the progress of an instance's stop. Its zero value is none.
type shutdown struct {
	// isContained says that the instance's cgroups had its first process when the stop began.
	isContained atomic.Bool

	mu sync.Mutex
	stopProgress
	deadline time.Time
	// signalled has the start times, by pid, of the processes that have the signal.
	signalled map[int]uint64
	// sparesLater keeps the signal from processes that started during the stop, which may be saving. It is set for a
	// stop with a head start of its own, and for one that an earlier process of the node began.
	sparesLater bool
}

// begin notes a stop of some processes, and reports whether it is new. One that repeats the signal within the timeout
// is not. A stop under way can only have its deadline brought forward.
func (s *shutdown) begin(sig syscall.Signal, spec driver.StopSpec, running []procStat) (isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	deadline := time.Now().Add(spec.Timeout)
	isUnderWay := s.Signal == syscall.SIGKILL || time.Now().Before(s.deadline)
	if !isUnderWay || deadline.Before(s.deadline) {
		s.deadline = deadline
	}
	if isUnderWay && s.Signal == sig {
		return false
	}

	s.stopProgress = stopProgress{Signal: sig, Timeout: spec.Timeout, Pending: map[int]uint64{}}
	for _, p := range running {
		s.Pending[p.pid] = p.start
	}
	s.signalled = map[int]uint64{}
	s.sparesLater = spec.HeadStart > 0
	return true
}

// resume continues the stop that an earlier process of the node began.
func (s *shutdown) resume(p stopProgress) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.stopProgress = p.clone()
	s.deadline = time.Now().Add(p.Timeout)
	s.signalled = map[int]uint64{}
	s.sparesLater = true
}

// progress returns what the next process of the node needs to resume the stop.
func (s *shutdown) progress() stopProgress {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.clone()
}

func (p stopProgress) clone() stopProgress {
	p.Pending = maps.Clone(p.Pending)
	return p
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
		isPending := s.Pending[p.pid] == p.start
		isSpared := !isPending && s.sparesLater
		if !isSpared && s.signalled[p.pid] != p.start {
			s.signalled[p.pid] = p.start
			delete(s.Pending, p.pid)
			signalExactly(p, s.Signal)
		}
	}
}

// signal sends the stop's signal as [shutdown.send] does, and records the progress. A power cut ends all
// processes, so the record needs no sync.
func (d *Driver) signal(i *instance, processes []procStat) {
	i.shutdown.send(processes)

	i.mu.Lock()
	defer i.mu.Unlock()
	if i.rec.Step == ended {
		return
	}
	i.rec.Stop = new(i.shutdown.progress())
	if err := i.rec.save(i.dir, false); err != nil {
		d.log.Warn("cannot write instance record", "instance", i.id, "error", err)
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

// isContained reports whether an instance's cgroup has all of its running processes. One that began before the cgroup may not be there.
func isContained(r *record, running []procStat) bool {
	members := cgroupMembers(r.Cgroup)
	isOutside := func(p procStat) bool { return !slices.Contains(members, p.pid) && runs(p.pid, p.start) }
	return slices.Contains(members, r.PID) && !slices.ContainsFunc(running, isOutside)
}

// stopGracefully signals an instance, and reports whether it has ended within the timeout.
func (d *Driver) stopGracefully(ctx context.Context, i *instance, sig syscall.Signal, s driver.StopSpec) (bool, error) {
	r := i.record()
	running := leftovers(i.dir, &r)
	i.shutdown.isContained.Store(isContained(&r, running))
	first := procStat{pid: r.PID, start: r.Start}
	if i.shutdown.begin(sig, s, append(running, first)) {
		d.signal(i, []procStat{first})
	}

	var headStart time.Duration
	if !s.SignalAll {
		headStart = cmp.Or(s.HeadStart, s.Timeout/2)
	}
	done, err := d.within(ctx, i, headStart)
	if done || err != nil {
		return done, err
	}

	i.killExecs()
	d.signal(i, i.others())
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
	if len(left) > 0 {
		d.signal(i, left)
	}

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
