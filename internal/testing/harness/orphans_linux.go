package harness

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	prSetChildSubreaper = 36 // of prctl(2)
	maxGenerations      = 20
)

// AdoptOrphans makes this process the parent of descendants that lose theirs, as instances do when their node stops.
func AdoptOrphans() error {
	if _, _, errno := syscall.RawSyscall(syscall.SYS_PRCTL, prSetChildSubreaper, 1, 0); errno != 0 {
		return fmt.Errorf("become the parent of orphans: %w", errno)
	}
	return nil
}

// Children lists the children of a process.
func Children(parent int) []int {
	line := fmt.Sprintf("\nPPid:\t%d\n", parent)
	files, _ := filepath.Glob("/proc/[0-9]*/status")

	var pids []int
	for _, file := range files {
		status, err := os.ReadFile(file)
		if err != nil || !strings.Contains(string(status), line) {
			continue
		}

		if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file))); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// KillDescendants kills all descendants of this process, after [AdoptOrphans]. That includes those of parallel tests.
func KillDescendants() error {
	for range maxGenerations {
		pids := Children(os.Getpid())
		if len(pids) == 0 {
			return nil
		}

		if err := KillChildren(pids); err != nil {
			return err
		}
	}
	return fmt.Errorf("processes are left after %d rounds of SIGKILL", maxGenerations)
}

// KillChildren kills and reaps children of this process, and removes the cgroups that agents have made for them.
func KillChildren(pids []int) error {
	var cgroups []string
	for _, pid := range pids {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid)) // without it, there is none to remove
		cgroups = append(cgroups, InstanceCgroups(string(text))...)
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}

	left := slices.Clone(pids)
	err := Poll(context.Background(), killLimit, 5*time.Millisecond, func() error {
		left = slices.DeleteFunc(left, reap)
		if len(left) > 0 {
			return fmt.Errorf("cannot kill the processes %v", left)
		}
		return nil
	})

	for _, dir := range cgroups {
		_ = syscall.Rmdir(dir) // refused while it has a process
	}
	return err
}

// reap reports whether a child is gone.
func reap(pid int) bool {
	reaped, err := syscall.Wait4(pid, nil, syscall.WNOHANG, nil)
	return reaped == pid || err == syscall.ECHILD
}

// InstanceCgroups finds the directories of an instance's own cgroups in /proc/<pid>/cgroup.
func InstanceCgroups(text string) []string {
	var dirs []string
	for line := range strings.Lines(text) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) == 3 && strings.HasPrefix(filepath.Base(fields[2]), "paceline-") {
			dirs = append(dirs, filepath.Join("/sys/fs/cgroup", fields[1], fields[2]))
		}
	}
	return dirs
}
