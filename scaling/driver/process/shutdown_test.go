//go:build linux

package process_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/spawn"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

func allowShell(c *process.Config) { c.Allow = []string{"/bin/sh"} }

// shell is an instance that runs a script; $1 is the script of its child, if it has one.
func shell(id, script string, child ...string) driver.Spec {
	s := sample(id, append([]string{"-c", script, "sh"}, child...)...)
	s.Command = "/bin/sh"
	return s
}

// The scripts wait for files in their working directory, for two minutes at most.
const awaitFile = `await() { n=0; until [ -e "$1" ] || [ $((n+=1)) -gt 2400 ]; do sleep 0.05; done; }; `

// touch makes a file in an instance's working directory.
func (n *node) touch(t *testing.T, id, name string) {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(n.cfg.Dir, id, "work", name), nil, 0o644))
}

// beginStop stops an instance in the background, and returns a function that waits for the end.
func (n *node) beginStop(t *testing.T, id string, s driver.StopSpec) func() driver.Status {
	t.Helper()
	s.Term = 1
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = n.Stop(ctx, id, s)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	return func() driver.Status { return n.wait(t, id) }
}

func TestAChildFinishesItsWorkDuringAStop(t *testing.T) {
	n := open(t, allowShell)
	n.run(t, shell("a",
		`trap 'echo draining' TERM; sh -c "$1" & wait; wait`,
		awaitFile+`echo working; await finish; echo finished`))
	n.output(t, "a", "working")

	wait := n.beginStop(t, "a", driver.StopSpec{Timeout: time.Hour})
	n.output(t, "a", "draining")
	n.touch(t, "a", "finish")
	wait()
	n.output(t, "a", "finished")
}

func TestChildrenShutDownAfterTheFirstProcess(t *testing.T) {
	n := open(t, allowShell)
	n.run(t, shell("a",
		`sh -c "$1" & wait`,
		awaitFile+`trap 'echo draining; await finish; echo finished; exit' TERM; echo serving; await never`))
	n.output(t, "a", "serving")

	wait := n.beginStop(t, "a", driver.StopSpec{Timeout: time.Hour})
	n.output(t, "a", "draining")
	n.touch(t, "a", "finish")
	if end := wait(); end.Exit.Signal != "TERM" {
		t.Errorf("the first process: %s", end.Reason())
	}
	if out := n.output(t, "a", "finished"); strings.Count(out, "draining") != 1 {
		t.Errorf("the child was signalled more than once:\n%s", out)
	}
}

// wrapper traps the signal and waits for a child, which it does not tell.
func wrapper(id string) driver.Spec {
	return shell(id, `trap : TERM; sh -c "$1" & wait; wait`, awaitFile+`trap 'echo signalled; exit' TERM; echo serving; await never`)
}

func TestSignalAllReachesChildrenAtOnce(t *testing.T) {
	n := open(t, allowShell)
	n.run(t, wrapper("a"))
	n.output(t, "a", "serving")

	n.beginStop(t, "a", driver.StopSpec{Timeout: time.Hour, SignalAll: true})
	n.output(t, "a", "signalled")
}

// A busy machine may not run the child between half the timeout and its end, so the timeout grows until it does.
func TestChildrenAreSignalledAfterHalfTheTimeout(t *testing.T) {
	n := open(t, allowShell)
	for timeout := 400 * time.Millisecond; timeout < 2*time.Minute; timeout *= 4 {
		n.run(t, wrapper("a"))
		n.output(t, "a", "serving")

		n.beginStop(t, "a", driver.StopSpec{Timeout: timeout})()
		if strings.Contains(n.output(t, "a", "serving"), "signalled") {
			return
		}
		must(t, n.Remove(t.Context(), "a"))
	}
	t.Error("the child was killed without having had the signal")
}

func TestKillCutsAGracefulStopShort(t *testing.T) {
	n := open(t, allowShell)
	n.run(t, shell("a", `sh -c "$1" & wait`, awaitFile+`trap 'echo refused' TERM; echo child $$; await never`))
	child := children(n.output(t, "a", "child"))[0]

	n.beginStop(t, "a", driver.StopSpec{Timeout: time.Hour})
	n.output(t, "a", "refused")
	_, err := n.Stop(t.Context(), "a", driver.StopSpec{Term: 1, Signal: "KILL"})
	if err != nil || lives(child) {
		t.Errorf("the child runs on: %v", err)
	}
}

func TestChildrenAreFoundByTheirCgroup(t *testing.T) {
	if why := process.NoCgroups(); why != "" {
		t.Skipf("no cgroups on this machine: %s", why)
	}
	n := open(t, allowShell, func(c *process.Config) { c.Cgroup = "" })
	id := fmt.Sprint("contained-", os.Getpid()) // all tests of the machine share the group's parent
	n.run(t, wrapper(id))
	n.output(t, id, "serving")

	if u, err := n.Stats(t.Context(), id); err != nil || u.Processes < 2 {
		t.Errorf("%d processes were measured (%v), want the wrapper and its child", u.Processes, err)
	}

	wait := n.beginStop(t, id, driver.StopSpec{Timeout: time.Hour, SignalAll: true})
	n.output(t, id, "signalled")
	wait()
}

func TestALeftoverIsFoundBehindALongEnvironment(t *testing.T) {
	cmd := exec.Command("/bin/sh", "-c", "echo; read line")
	cmd.Env = []string{"FIRST=" + strings.Repeat("x", 3*4096-len("FIRST=\x00")), "LAST=1"}
	input, err := cmd.StdinPipe()
	must(t, err)
	output, err := cmd.StdoutPipe()
	must(t, err)
	must(t, spawn.Start(cmd))
	defer func() { _, _ = input.Close(), cmd.Wait() }()

	_, err = output.Read(make([]byte, 1)) // the program has begun
	must(t, err)
	if !process.HasEnv(cmd.Process.Pid, []string{"LAST=1"}) {
		t.Error("the last variable was not found")
	}
}

// Such is a child that began before its instance had a cgroup.
func TestAChildOutsideTheCgroupGetsTheSignal(t *testing.T) {
	if why := process.NoCgroups(); why != "" {
		t.Skipf("no cgroups on this machine: %s", why)
	}
	n := open(t, allowShell, func(c *process.Config) { c.Cgroup = "" })
	id := fmt.Sprint("outside-", os.Getpid())
	n.run(t, shell(id, `trap : TERM; sh -c "$1" & wait; wait`, awaitFile+`trap 'echo signalled; exit' TERM; echo $$ > pid; echo serving; await never`))
	n.output(t, id, "serving")

	pid, err := os.ReadFile(filepath.Join(n.cfg.Dir, id, "work", "pid"))
	must(t, err)
	var groups []any
	n.editRecord(t, id, func(rec map[string]any) { groups, _ = rec["cgroup"].([]any) })
	for _, dir := range groups {
		if err := os.WriteFile(filepath.Join(filepath.Dir(dir.(string)), "cgroup.procs"), pid, 0); err != nil {
			t.Skipf("cannot move the child: %v", err)
		}
	}

	wait := n.beginStop(t, id, driver.StopSpec{Timeout: time.Hour, SignalAll: true})
	n.output(t, id, "signalled")
	wait()
}

func TestOnlyEarlierChildrenAreSignalledAfterTheHeadStart(t *testing.T) {
	n := open(t, allowShell)
	n.run(t, shell("a",
		awaitFile+`trap '(await finish; echo saved) &' TERM; sh -c "$1" & wait; wait`,
		awaitFile+`trap 'echo signalled; exit' TERM; echo serving; await never`))
	n.output(t, "a", "serving")

	n.beginStop(t, "a", driver.StopSpec{Timeout: time.Hour, HeadStart: 300 * time.Millisecond})
	n.output(t, "a", "signalled")
	n.touch(t, "a", "finish")
	n.output(t, "a", "saved")
}

func TestAnOwnersChildGoesOnSavingWhenItsParentExits(t *testing.T) {
	n := open(t, allowShell)
	n.run(t, shell("a",
		awaitFile+`trap '(: >begun; await finish; echo saved) & await begun; exit' TERM; sh -c "$1" & wait`,
		awaitFile+`trap 'echo signalled; exit' TERM; echo serving; await never`))
	n.output(t, "a", "serving")

	n.beginStop(t, "a", driver.StopSpec{Timeout: time.Hour, HeadStart: time.Minute})
	n.output(t, "a", "signalled")
	n.touch(t, "a", "finish")
	n.output(t, "a", "saved")
}

// saver saves after its signal until the file "finish" exists. Its child does the work, and fails if it is signalled.
const saver = awaitFile + `trap 'echo signalled; (echo saving; await finish) && echo saved; exit' TERM; echo serving; await never`

func TestAChildGoesOnSavingWhenTheNodeRestarts(t *testing.T) {
	n := open(t, allowShell)
	wrapperPID := n.run(t, shell("a", `sh -c "$1" & wait`, saver)).PID
	n.output(t, "a", "serving")
	n.beginStop(t, "a", driver.StopSpec{Timeout: time.Hour})
	n.output(t, "a", "saving")

	must(t, n.Close())
	_, err := syscall.Wait4(wrapperPID, nil, 0, nil) // as init does when the node has exited
	must(t, err)
	n.Driver = nil
	n.reopen(t)

	n.stopBriefly(t, "a")
	n.touch(t, "a", "finish")
	n.wait(t, "a")
	n.output(t, "a", "saved")
}

func TestARestartedNodeRepeatsNoSignal(t *testing.T) {
	n := open(t, allowShell)
	n.run(t, shell("a", awaitFile+`trap 'echo signalled; (echo saving; await finish; echo saved) &' TERM; echo serving; await finish; wait`))
	n.output(t, "a", "serving")
	n.stopBriefly(t, "a")
	n.output(t, "a", "saving")

	n.reopen(t)
	n.stopBriefly(t, "a")
	n.touch(t, "a", "finish")
	n.wait(t, "a")
	if out := n.output(t, "a", "saved"); strings.Count(out, "signalled") != 1 {
		t.Errorf("want one signal:\n%s", out)
	}
}

// stopBriefly sends the signals of an owner's stop, and gives the stop up while the instance still runs.
func (n *node) stopBriefly(t *testing.T, id string) {
	t.Helper()
	brief, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if st, err := n.Stop(brief, id, driver.StopSpec{Term: 1, Timeout: time.Hour, HeadStart: time.Nanosecond}); err == nil {
		t.Fatalf("the instance has ended: %s", st.Reason())
	}
}
