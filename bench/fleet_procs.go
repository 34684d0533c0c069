package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// unitNice is the nice value of the systemd unit. An agent that may do so adds it to the value that it starts with.
const unitNice = -10

// canRaisePriority reports whether the agents will be allowed to take the unit's priority.
func canRaisePriority() bool {
	result := make(chan bool)
	go func() {
		runtime.LockOSThread() // never unlocked, so that no other goroutine runs on the thread
		own := niceOf(unix.Gettid())
		result <- unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), unitNice) == nil &&
			unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), own) == nil
	}()
	return <-result
}

// niceOf returns the nice value of a thread, or 0 if it is gone.
func niceOf(tid int) int {
	n, err := unix.Getpriority(unix.PRIO_PROCESS, tid) // the system call returns 20 minus it
	if err != nil {
		return 0
	}
	return 20 - n
}

// withPriority wraps an agent's command so that the agent ends up at the unit's priority or, if not raised, at the
// normal one. The agent raises its session along with itself, which is what counts where the kernel has autogroups.
func withPriority(command []string, raised bool) []string {
	start := -unitNice
	if raised {
		start = 0
	}
	return append([]string{"nice", "-n", strconv.Itoa(start - niceOf(os.Getpid()))}, command...)
}

// children lists the children of this process, which include the orphans of its agents; see adoptOrphans.
func children() ([]int, error) {
	list, err := withChildren(os.Getpid())
	if err != nil {
		return nil, err
	}
	return list[1:], nil
}

// killOrphans kills every child of this process: instances, log writers and what these leave. No agent may be running.
func killOrphans() error {
	for range maxKillPasses {
		pids, err := children()
		if err != nil || len(pids) == 0 {
			return err
		}
		killChildren(pids)
	}
	return fmt.Errorf("processes are left after %d rounds of SIGKILL", maxKillPasses)
}

// killInstancesOf kills the instances in a zone whose agents have exited, and returns their number.
func killInstancesOf(zone string) (int, error) {
	own, err := children()
	if err != nil {
		return 0, err
	}

	pids := slices.DeleteFunc(marked("PACELINE_ZONE="+zone), func(pid int) bool { return !slices.Contains(own, pid) })
	killChildren(pids)
	return len(pids), nil
}

// killChildren kills and reaps children of this process, and removes the cgroups that agents have made for them.
func killChildren(pids []int) {
	var cgroups []string
	for _, pid := range pids {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid)) // without it, there is none to remove
		cgroups = append(cgroups, instanceCgroups(string(text))...)
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	for _, pid := range pids {
		_, _ = syscall.Wait4(pid, nil, 0, nil)
	}
	for _, dir := range cgroups {
		_ = syscall.Rmdir(dir) // refused while it has a process
	}
}

// instanceCgroups finds the directories of an instance's own cgroups in /proc/<pid>/cgroup.
func instanceCgroups(text string) []string {
	var dirs []string
	for line := range strings.Lines(text) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) == 3 && strings.HasPrefix(filepath.Base(fields[2]), "paceline-") {
			dirs = append(dirs, filepath.Join("/sys/fs/cgroup", fields[1], fields[2]))
		}
	}
	return dirs
}
