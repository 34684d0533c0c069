//go:build linux

package process

import (
	"context"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// Stop implements [driver.Driver].
func (d *Driver) Stop(ctx context.Context, id string, s driver.StopSpec) (driver.Status, error) {
	i, err := d.get(id)
	if err != nil {
		return driver.Status{}, err
	}
	sig, err := signalOf(id, s.Signal)
	if err != nil {
		return driver.Status{}, err
	}
	if i.over() {
		return i.status(), nil
	}
	if err := i.fence(s.Term); err != nil {
		return driver.Status{}, err
	}

	if sig != unix.SIGKILL {
		done, err := d.stopGracefully(ctx, i, sig, s)
		if done || err != nil {
			return i.status(), err
		}
	}

	i.kill()
	return d.awaitKilled(ctx, i)
}

// kill sends SIGKILL to the process group, if its leader is still the process
// that was started. The watcher then kills what is left.
func (i *instance) kill() {
	i.shutdown.begin(unix.SIGKILL, driver.StopSpec{}, nil)
	i.killExecs()

	r := i.record()
	if !runs(r.PID, r.Start) {
		return
	}
	_ = unix.Kill(-r.PID, unix.SIGKILL)
	killCgroups(r.Cgroup)
}

// killLeftovers kills what an ended instance has started and left running,
// wherever it went: by cgroup, by session, and by the lineage and the environment that
// children inherit. It reports whether all of that is gone.
func (d *Driver) killLeftovers(dir string, r *record) bool {
	killCgroups(r.Cgroup)
	for range sweepRounds {
		left := leftovers(dir, r)
		if len(left) == 0 {
			return true
		}
		for _, p := range left {
			killExactly(p)
		}
		// A killed process takes a moment to become a zombie.
		time.Sleep(5 * time.Millisecond)
	}
	return false
}

// leftovers lists the living processes of an instance.
func leftovers(dir string, r *record) []procStat { return leftoversAmong(pids(), dir, r) }

// leftoversAmong lists those of some processes that live and belong to an instance.
func leftoversAmong(candidates []int, dir string, r *record) []procStat {
	bySession := r.ownsSession()
	marked := marks(dir, r.ID)
	grouped := cgroupMembers(r.Cgroup)
	belongs := func(pid int) bool {
		session, err := unix.Getsid(pid)
		return (err == nil && bySession && session == r.PID) || slices.Contains(grouped, pid) || r.hasMarked(pid, marked)
	}

	var left []procStat
	for _, pid := range candidates {
		if pid == os.Getpid() || !belongs(pid) {
			continue
		}
		// It is checked again because the number may have changed hands before its start time was read.
		if p, err := readStat(pid); err == nil && p.alive() && belongs(pid) {
			left = append(left, p)
		}
	}
	return left
}

// ownsSession reports whether the session with the number of an instance's first process is the instance's. Nobody gets
// the number of a session that still has members. A process with this number and another start means that the session is gone.
func (r *record) ownsSession() bool {
	st, err := readStat(r.PID)
	return r.PID != 0 && (err != nil || st.start == r.Start)
}

// killExactly kills a process and not another one that got its number since.
func killExactly(p procStat) { signalExactly(p, unix.SIGKILL) }

// signalExactly signals a process and not another one that got its number since.
func signalExactly(p procStat, sig syscall.Signal) {
	// A process whose first thread has ended looks like a zombie, although its others run.
	isSame := func() bool { return exists(p.pid, p.start) || runs(p.pid, p.start) }

	fd, err := unix.PidfdOpen(p.pid, 0)
	if err != nil {
		if isSame() {
			_ = unix.Kill(p.pid, sig)
		}
		return
	}
	defer unix.Close(fd) //nolint:errcheck // nothing is written
	if isSame() {
		_ = unix.PidfdSendSignal(fd, sig, nil, 0)
	}
}

// findOrphan looks for the process of an intent whose pid was not written any
// more: the first process of a session, with the instance's environment or
// log.
func findOrphan(dir, id string) (procStat, bool) {
	log, marked := outputPath(dir), marks(dir, id)
	for _, p := range processes() {
		if p.session != p.pid || !p.alive() {
			continue
		}
		if hasEnv(p.pid, marked) || writesTo(p.pid, log) {
			return p, true
		}
	}
	return procStat{}, false
}
