//go:build linux

package process

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/internal/async"
)

// A node that gets no CPU time loses its leader, and then nobody scales out. So
// it comes before what it runs, in two ways. The group that all instances share
// weighs less than the node (see cgroups). And the node is less nice than its
// instances, which decides where there are no rights on cgroups: by nodeGain
// where it may raise itself, which helps it against other programs as well, else
// by instanceLoss, which is smaller because others gain by it.
const (
	nodeGain     = 10
	instanceLoss = 5
	// niceLast is the nicest value there is.
	niceLast = 19
	// sessionTries is how often the kernel is asked to rate a session: it
	// refuses more than ten such changes a second.
	sessionTries = 20
	sessionPause = 110 * time.Millisecond
)

// Prioritise raises the priority of this process, which is a node's alone, and
// of its threads, unless whoever started it has done so. It needs CAP_SYS_NICE;
// without it, the node has the priority of any other program, and its instances
// have a lower one.
func Prioritise() error {
	own := nice(unix.PRIO_PROCESS, 0)
	if own < 0 {
		return nil
	}
	for range sweepRounds { // threads may start threads meanwhile
		threads, err := filepath.Glob("/proc/self/task/*")
		if err != nil {
			return err
		}
		left := 0
		for _, dir := range threads {
			tid, _ := strconv.Atoi(filepath.Base(dir))
			if nice(unix.PRIO_PROCESS, tid) <= own-nodeGain {
				continue
			}
			left++
			if err := unix.Setpriority(unix.PRIO_PROCESS, tid, own-nodeGain); err != nil && !errors.Is(err, unix.ESRCH) {
				return err
			}
		}
		if left == 0 {
			break
		}
	}
	if pid := os.Getpid(); sessionOf(pid) == pid {
		return rateSession(pid, own-nodeGain)
	}
	return nil
}

// nice returns the nice value of a thread, or the least one of a process group.
func nice(which, who int) int {
	n, err := unix.Getpriority(which, who) // the system call returns 20 minus it
	if err != nil {
		return 0
	}
	return 20 - n
}

func sessionOf(pid int) int {
	st, err := readStat(pid)
	if err != nil {
		return 0
	}
	return st.session
}

// rateSession gives a session a nice value, where the kernel shares CPU time
// between sessions before it looks at their processes.
func rateSession(session, value int) error {
	err := setExisting(filepath.Join("/proc", strconv.Itoa(session)), "autogroup", strconv.Itoa(value))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// instanceNice is the nice value of instances, from that of this thread. It is
// taken before the first start: the main thread may become one that has run nicer.
func instanceNice() int { return min(niceLast, max(0, nice(unix.PRIO_PROCESS, 0)+instanceLoss)) }

// lower gives a new process, and what it has forked, the nice value of instances.
// It does not start with it: until it executes its program, Go's runtime stands
// still, and with it this node (vfork).
func (d *Driver) lower(pid int) {
	_ = asOwner("/proc/"+strconv.Itoa(pid), func() error { return unix.Setpriority(unix.PRIO_PGRP, pid, d.nice) })
}

// yield makes an adopted instance come after the node: one that an earlier
// version started has no group, or is the node's equal. What it forks in this
// moment may stay as it was.
func (d *Driver) yield(i *instance) {
	r, want := &i.rec, d.nice
	grouped := sharesCPU(r.Cgroup)
	if nice(unix.PRIO_PGRP, r.PID) >= want && (grouped || d.cgroups.why != "") {
		return
	}
	members := slices.DeleteFunc(processes(), func(p procStat) bool { return p.session != r.PID })
	for _, p := range members {
		if nice(unix.PRIO_PGRP, p.pgrp) < want {
			_ = unix.Setpriority(unix.PRIO_PGRP, p.pgrp, want)
		}
	}
	if grouped || d.cgroups.why != "" {
		return
	}
	if len(r.Cgroup) > 0 { // its limits stand in a group beside the shared one
		for _, dir := range r.Cgroup {
			_ = errors.Join(setExisting(dir, "cpu.weight", sharedWeight), setExisting(dir, "cpu.shares", sharedShares))
		}
		return
	}
	r.Cgroup, r.Limits = d.cgroups.create(r.ID, r.Resources)
	if err := r.save(i.dir, true); err != nil {
		d.log.Warn("cannot write instance record", "instance", i.id, "error", err)
	}
	for _, dir := range r.Cgroup {
		for _, p := range members {
			join(dir, p.pid)
		}
	}
}

// rate gives the session of an instance without a group the nice value of its
// processes.
func (d *Driver) rate(session int) {
	for range sessionTries { // at once for all but many that start together
		if err := rateSession(session, d.nice); !errors.Is(err, unix.EAGAIN) {
			return
		}
		if !async.Sleep(d.ctx, sessionPause) {
			return
		}
	}
}
