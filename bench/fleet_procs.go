package main

import (
	"os"
	"runtime"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/internal/testing/harness"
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

// killInstancesOf kills the instances in a zone whose agents have exited, and returns their number.
func killInstancesOf(zone string) (int, error) {
	own := harness.Children(os.Getpid())
	pids := slices.DeleteFunc(marked("PACELINE_ZONE="+zone), func(pid int) bool { return !slices.Contains(own, pid) })
	return len(pids), harness.KillChildren(pids)
}
