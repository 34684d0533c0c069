//go:build linux

package process_test

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/spawn"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// editRecord changes the record of an instance on the disk.
func (n *node) editRecord(t *testing.T, id string, edit func(rec map[string]any)) {
	t.Helper()
	path := filepath.Join(n.cfg.Dir, id, "state.json")
	b, err := os.ReadFile(path)
	must(t, err)
	var rec map[string]any
	var exact struct{ Lineage uint64 } // too large for a float64
	must(t, json.Unmarshal(b, &rec))
	must(t, json.Unmarshal(b, &exact))
	rec["lineage"] = exact.Lineage
	edit(rec)
	b, err = json.Marshal(rec)
	must(t, err)
	must(t, os.WriteFile(path, b, 0o600))
}

// intentOnly makes an instance's record look as it does when the node dies
// between the start and the note of the pid.
func (n *node) intentOnly(t *testing.T, id string) {
	t.Helper()
	n.editRecord(t, id, func(rec map[string]any) {
		rec["step"] = "intent"
		delete(rec, "pid")
		delete(rec, "start")
	})
}

func TestAnIntentWithoutPIDFindsItsProcess(t *testing.T) {
	n := open(t)
	first := n.serve(t, "a")
	must(t, n.Close())
	n.intentOnly(t, "a")
	n.reopen(t)
	st := n.run(t, sample("a", "serve"))
	if st.PID != first.PID || !st.Adopted || st.Address != first.Address {
		t.Errorf("got %+v, want the process %+v", st, first)
	}
	if end := n.stop(t, "a"); end.Phase != driver.Ended || lives(first.PID) {
		t.Errorf("not stopped: %+v", end)
	}
}

func TestAnUnreadableRecordFindsItsProcess(t *testing.T) {
	n := open(t)
	first := n.serve(t, "a")
	must(t, n.Close())
	must(t, os.Truncate(filepath.Join(n.cfg.Dir, "a", "state.json"), 0))
	n.reopen(t)
	if st, ok, _ := driver.Find(t.Context(), n, "a"); !ok || st.PID != first.PID || st.Phase != driver.Running {
		t.Errorf("got %+v, want the process %+v", st, first)
	}
}

func TestAnIntentWithoutProcessHasEnded(t *testing.T) {
	n := open(t)
	st := n.run(t, sample("a", "serve"))
	must(t, n.Close())
	n.intentOnly(t, "a")
	must(t, syscall.Kill(st.PID, syscall.SIGKILL))
	drivertest.Eventually(t, "the process is gone", func() bool { return !lives(st.PID) })
	n.reopen(t)
	end := n.wait(t, "a")
	if end.Phase != driver.Ended {
		t.Fatalf("got %+v", end)
	}
	if !strings.Contains(end.Reason(), "gone when the node restarted") {
		t.Errorf("got the reason %q", end.Reason())
	}
	if _, err := n.Start(t.Context(), sample("a", "serve")); fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("it may have run, and was started again: %v", err)
	}
}

// startAfter starts a process in a later tick of the kernel's clock than another
// one: within a tick no two processes have the same pid.
func startAfter(t *testing.T, tick float64) *exec.Cmd {
	t.Helper()
	self, _ := os.Executable()
	for {
		c := exec.Command(self, helperArg, "serve")
		c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		must(t, spawn.Start(c))
		end := func() { _ = c.Process.Kill(); _ = c.Wait() }
		line, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", c.Process.Pid))
		must(t, err)
		if _, _, start, err := process.StatFields(string(line)); err != nil || start != uint64(tick) {
			t.Cleanup(end)
			return c
		}
		end()
	}
}

func TestARecycledPIDIsNotAdoptedNorKilled(t *testing.T) {
	n := open(t)
	n.run(t, sample("a", "exit"))
	n.wait(t, "a")
	must(t, n.Close())
	var other *exec.Cmd
	n.editRecord(t, "a", func(rec map[string]any) {
		other = startAfter(t, rec["start"].(float64))
		rec["step"], rec["pid"] = "started", other.Process.Pid
	})
	n.reopen(t)
	if st, _, _ := driver.Find(t.Context(), n, "a"); st.Phase != driver.Ended {
		t.Errorf("adopted a stranger: %+v", st)
	}
	if !lives(other.Process.Pid) {
		t.Error("killed a stranger")
	}
}

// TestAnEmptiedDirectoryLeavesNoProcess: what ran there is ended, and what another
// driver runs is not.
func TestAnEmptiedDirectoryLeavesNoProcess(t *testing.T) {
	n, other := open(t), open(t)
	gone, stays := n.run(t, sample("a", "serve")), other.run(t, sample("a", "serve"))
	n.output(t, "a", "hello")
	must(t, n.Close())
	must(t, os.RemoveAll(n.cfg.Dir))
	n.reopen(t)
	drivertest.Eventually(t, "the end of the forgotten process", func() bool { return !lives(gone.PID) })
	if !lives(stays.PID) {
		t.Error("the process of another driver was ended")
	}
}

func TestAnotherBootHasNoProcesses(t *testing.T) {
	n := open(t)
	st := n.run(t, sample("a", "serve"))
	must(t, n.Close())
	n.editRecord(t, "a", func(rec map[string]any) { rec["boot"] = "another" })
	n.reopen(t)
	end, _, _ := driver.Find(t.Context(), n, "a")
	if end.Phase != driver.Ended || !strings.Contains(end.Reason(), "the machine or container was restarted") {
		t.Errorf("got %+v: %s", end, end.Reason())
	}
	// The pid of another boot is a stranger's; here it is still the child, by
	// construction, and the environment tells whose it is.
	drivertest.Eventually(t, "what carries the instance's name is gone", func() bool { return !lives(st.PID) })

	n.reopen(t)
	if end := n.wait(t, "a"); !end.Exit.Unobserved {
		t.Errorf("after a second start, the exit is %+v, want an unobserved one", end.Exit)
	}
}

func TestTheExitOfAnAdoptedProcessIsNoticed(t *testing.T) {
	n := open(t)
	st := n.serve(t, "a")
	n.reopen(t)
	must(t, syscall.Kill(st.PID, syscall.SIGKILL))
	if end := n.wait(t, "a"); end.Phase != driver.Ended || end.Exit.Unobserved {
		t.Errorf("got %+v", end)
	}
}

// TestAProcessOutlivesItsNode runs the driver in another process, kills that
// with KILL, and adopts what it has started: a real death of a node, after
// which the instance is nobody's child.
func TestAProcessOutlivesItsNode(t *testing.T) {
	n := open(t)
	must(t, n.Close())
	self, _ := os.Executable()
	host := exec.Command(self, "-test.run=^TestHostForAnotherProcess$", "-test.v")
	host.Env = append(os.Environ(), "HOST_DIR="+n.cfg.Dir)
	out, err := host.StdoutPipe()
	must(t, err)
	must(t, spawn.Start(host))
	var pid int
	for word := ""; word != "started"; {
		if _, err := fmt.Fscan(out, &word); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := fmt.Fscan(out, &pid); err != nil {
		t.Fatal(err)
	}
	_ = host.Process.Kill()
	_ = host.Wait()
	if !lives(pid) {
		t.Fatal("the instance died with its node")
	}
	n.reopen(t)
	st := n.run(t, sample("a", "serve"))
	if st.PID != pid || !st.Adopted {
		t.Errorf("got %+v, want an adopted process %d", st, pid)
	}
	if end := n.stop(t, "a"); end.Phase != driver.Ended || lives(pid) {
		t.Errorf("got %+v", end)
	}
}

// TestHostForAnotherProcess is the node that TestAProcessOutlivesItsNode
// kills; by itself it does nothing.
func TestHostForAnotherProcess(t *testing.T) {
	dir := os.Getenv("HOST_DIR")
	if dir == "" { //archtest:ok another test starts it
		t.Skip("this is a part of TestAProcessOutlivesItsNode")
	}
	d, err := process.New(process.Config{
		Dir: dir, SelfArgs: []string{helperArg}, PortMin: 21000, PortMax: 25999, Cgroup: "off",
	})
	must(t, err)
	st, err := d.Start(t.Context(), sample("a", "serve"))
	must(t, err)
	fmt.Println("started", st.PID)
	_, _ = d.Wait(t.Context(), "a")
}

func TestTwoDriversDoNotShareADirectory(t *testing.T) {
	n := open(t)
	d, err := process.New(n.cfg)
	if fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("got %v, %v", d, err)
	}
}

func TestAllThatAnInstanceStartedEndsWithIt(t *testing.T) {
	// The children ignore SIGTERM, so a stop takes its whole timeout.
	stop := func(t *testing.T, n *node) {
		_, err := n.Stop(t.Context(), "a", driver.StopSpec{Term: 1, Timeout: 100 * time.Millisecond})
		must(t, err)
	}
	for _, c := range []struct {
		name string
		args []string
		end  func(t *testing.T, n *node)
	}{
		{"when it is stopped", nil, stop},
		{"when it ends by itself", []string{"leave"}, func(*testing.T, *node) {}},
		{"when it is stopped after an adoption", nil, func(t *testing.T, n *node) {
			n.reopen(t)
			stop(t, n)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := open(t)
			n.run(t, sample("a", append([]string{"family"}, c.args...)...))
			pids := children(n.output(t, "a", "child"))
			if len(c.args) == 0 {
				pids = children(n.output(t, "a", "hello"))
			}
			c.end(t, n)
			n.wait(t, "a")
			for _, pid := range children(n.output(t, "a", "child")) {
				// The kernel takes a moment to end what was killed.
				drivertest.Eventually(t, fmt.Sprintf("the end of child %d of %v", pid, pids), func() bool { return !lives(pid) })
			}
		})
	}
}

// TestAnotherDriversInstanceOfTheSameNameIsNotTouched has two drivers on one
// machine: what carries the name of an instance is not enough to end it.
func TestAnotherDriversInstanceOfTheSameNameIsNotTouched(t *testing.T) {
	a, b := open(t), open(t)
	other := a.serve(t, "a")
	b.run(t, sample("a", "exit"))
	b.wait(t, "a")
	if !lives(other.PID) {
		t.Error("one driver ended an instance of the other")
	}
}

func TestTheNodeMayStopWhileInstancesRun(t *testing.T) {
	n := open(t)
	st := n.run(t, sample("a", "serve"))
	waited := make(chan error, 1)
	go func() {
		_, err := n.Wait(t.Context(), "a")
		waited <- err
	}()
	must(t, n.Close())
	if err := <-waited; fsm.KindOf(err) != fsm.Unavailable {
		t.Errorf("the wait ended with %v", err)
	}
	if !lives(st.PID) {
		t.Error("the instance ended with the driver")
	}
	if _, err := n.Start(t.Context(), sample("b", "serve")); fsm.KindOf(err) != fsm.Unavailable {
		t.Errorf("started on a closed driver: %v", err)
	}
	n.reopen(t)
}

func TestPorts(t *testing.T) {
	busy := between(t)
	defer busy.Close() //nolint:errcheck // a test
	taken := busy.Addr().(*net.TCPAddr).Port
	n := open(t, func(c *process.Config) { c.PortMin, c.PortMax = taken-1, taken+1 })

	s := sample("fixed", "listen")
	s.Port = taken
	if _, err := n.Start(t.Context(), s); fsm.KindOf(err) != fsm.Unavailable || !strings.Contains(err.Error(), "is in use") {
		t.Errorf("a port in use: got %v", err)
	}
	seen := map[string]string{}
	for _, id := range []string{"a", "b", "c", "d"} {
		st, err := n.Start(t.Context(), sample(id, "listen"))
		if err != nil {
			if fsm.KindOf(err) != fsm.Exhausted {
				t.Errorf("%s: got %v", id, err)
			}
			continue
		}
		if other, twice := seen[st.Address]; twice || st.Address == busy.Addr().String() {
			t.Errorf("%s and %s both have %s", id, other, st.Address)
		}
		seen[st.Address] = id
	}
	if len(seen) == 0 || len(seen) > 2 {
		t.Errorf("3 ports, one in use: got %v", seen)
	}
}

func TestAPortIsKeptAndGivenBack(t *testing.T) {
	n := open(t, func(c *process.Config) {
		p := harness.PortBase(t)
		c.PortMin, c.PortMax = p, p
	})
	n.run(t, sample("a", "serve")) // does not listen: only the driver knows of its port
	refused := func(when string) {
		t.Helper()
		if _, err := n.Start(t.Context(), sample("b", "serve")); fsm.KindOf(err) != fsm.Exhausted {
			t.Errorf("%s: got %v", when, err)
		}
	}
	refused("while it runs")
	other := open(t, func(c *process.Config) { c.PortMin, c.PortMax = n.cfg.PortMin, n.cfg.PortMax })
	if _, err := other.Start(t.Context(), sample("x", "serve")); fsm.KindOf(err) != fsm.Exhausted {
		t.Errorf("another node on the machine: got %v", err)
	}
	n.reopen(t)
	refused("after an adoption")
	if _, err := n.Stop(t.Context(), "a", driver.StopSpec{Term: 1, Signal: "KILL"}); err != nil {
		t.Fatal(err)
	}
	n.run(t, sample("c", "serve"))
}

// between listens on a port whose two neighbours are free.
func between(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", harness.PortBase(t)+1))
	if err != nil {
		t.Fatal(err)
	}
	return l
}
