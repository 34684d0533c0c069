//go:build linux

package process_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/internal/sys/spawn"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// threadNices lists the nice values of a process's threads, each once.
func threadNices(pid int) (list []int) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	for _, dir := range threads {
		tid, _ := strconv.Atoi(filepath.Base(dir))
		if n, err := unix.Getpriority(unix.PRIO_PROCESS, tid); err == nil && !slices.Contains(list, 20-n) {
			list = append(list, 20-n)
		}
	}
	return list
}

// behind is the nice value that instances of this process have.
func behind() int { return min(19, max(0, own()+5)) }

// own is the nice value of this process, from a thread that runs.
func own() int {
	n, _ := unix.Getpriority(unix.PRIO_PROCESS, 0)
	return 20 - n
}

func TestANodeComesFirst(t *testing.T) {
	self, _ := os.Executable()
	out, err := spawn.CombinedOutput(exec.Command(self, helperArg, "node"))
	if err != nil || strings.Contains(string(out), unix.EACCES.Error()) {
		t.Skipf("this user may not: %s, %v", out, err)
	}
	if want := fmt.Sprintf("first: <nil> [%d]\n", own()-10); string(out) != want {
		t.Errorf("got %q, want %q", out, want)
	}
}

func TestInstancesAreNicer(t *testing.T) {
	base := t.TempDir()
	check := filepath.Join(base, "check")
	// It is the node's equal until the node has seen it start.
	must(t, os.WriteFile(check, []byte("#!/bin/sh\nfor i in $(seq 100); do test \"$(nice)\" = \"$1\" && exit; sleep 0.1; done; exit 1\n"), 0o755))
	n := open(t, func(c *process.Config) { c.Allow = []string{base + "/"} })
	n.serve(t, "a")
	if got := threadNices(n.pid(t, "a")); !slices.Equal(got, []int{behind()}) {
		t.Errorf("the instance has %v, want %d", got, behind())
	}
	if err := n.Exec(t.Context(), "a", []string{check, strconv.Itoa(behind())}); err != nil {
		t.Errorf("its health check: %v", err)
	}
}

// TestAnAdoptedInstanceIsPutBehindTheNode adopts an instance that an earlier
// version has started: beside the node, and as its equal.
func TestAnAdoptedInstanceIsPutBehindTheNode(t *testing.T) {
	n := open(t)
	n.serve(t, "a")
	pid := n.pid(t, "a")
	if err := unix.Setpriority(unix.PRIO_PGRP, pid, own()); err != nil {
		t.Skipf("this user cannot make it an equal: %v", err)
	}
	n.cfg.Cgroup = ""
	n.reopen(t)
	if got := threadNices(pid); !slices.Equal(got, []int{behind()}) {
		t.Errorf("the instance has %v, want %d", got, behind())
	}
	if process.NoCgroups() != "" {
		t.Skipf("no cgroups on this machine: %s", process.NoCgroups())
	}
	if dir := n.groupsOf(t, "a")[0]; filepath.Base(filepath.Dir(dir)) != "paceline" {
		t.Errorf("its group for the CPU is %s", dir)
	}
}
