//go:build linux

package process

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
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
	done, err := d.within(ctx, i, killWait)
	if !done && err == nil {
		err = fsm.Errorf(fsm.Unavailable, "instance", id, "did not exit within %s of SIGKILL", killWait).
			WithHint("its process is stuck in the kernel, usually on a disk or network file system")
	}
	return i.status(), err
}

// within waits for the end of an instance, for a time.
func (d *Driver) within(ctx context.Context, i *instance, limit time.Duration) (bool, error) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-i.ended:
		return true, nil
	case <-timer.C:
		return false, nil
	case <-ctx.Done():
		return false, ctx.Err()
	case <-d.ctx.Done():
		return false, closedError()
	}
}

// kill sends SIGKILL to the process group, if its leader is still the process
// that was started. The watcher then kills what is left.
func (i *instance) kill() {
	i.shutdown.begin(unix.SIGKILL, 0)
	i.killExecs()

	r := i.record()
	if !runs(r.PID, r.Start) {
		return
	}
	_ = unix.Kill(-r.PID, unix.SIGKILL)
	killCgroups(r.Cgroup)
}

// killLeftovers kills what an ended instance has started and left running,
// wherever it went: by cgroup, by session, and by the environment that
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
	// Nobody gets the number of a session that still has members. A process
	// with this number and another start means that the session is gone.
	bySession := r.PID != 0
	if st, err := readStat(r.PID); err == nil && st.start != r.Start {
		bySession = false
	}
	marked := marks(dir, r.ID)
	grouped := cgroupMembers(r.Cgroup)
	belongs := func(pid int) bool {
		session, err := unix.Getsid(pid)
		return (err == nil && bySession && session == r.PID) || slices.Contains(grouped, pid) || hasEnv(pid, marked)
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

// killExactly kills a process and not another one that got its number since.
func killExactly(p procStat) { signalExactly(p, unix.SIGKILL) }

// signalExactly signals a process and not another one that got its number since.
func signalExactly(p procStat, sig syscall.Signal) {
	fd, err := unix.PidfdOpen(p.pid, 0)
	if err != nil {
		if runs(p.pid, p.start) {
			_ = unix.Kill(p.pid, sig)
		}
		return
	}
	defer unix.Close(fd) //nolint:errcheck // nothing is written
	if runs(p.pid, p.start) {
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

// signalOf reads the name of a signal that ends processes.
func signalOf(id, name string) (syscall.Signal, error) {
	switch name {
	case "", "TERM":
		return unix.SIGTERM, nil
	case "INT":
		return unix.SIGINT, nil
	case "QUIT":
		return unix.SIGQUIT, nil
	case "HUP":
		return unix.SIGHUP, nil
	case "USR1", "USR2", "WINCH":
		return unix.SignalNum("SIG" + name), nil
	case "KILL":
		return unix.SIGKILL, nil
	}
	return 0, fsm.Errorf(fsm.Invalid, "instance", id, "cannot be stopped with signal %q", name).
		WithHint("use TERM, INT, QUIT, HUP, USR1, USR2, WINCH or KILL")
}

// signalName returns the name of a signal without SIG, or the number of one that has no name.
func signalName(s syscall.Signal) string {
	return cmp.Or(strings.TrimPrefix(unix.SignalName(s), "SIG"), strconv.Itoa(int(s)))
}
