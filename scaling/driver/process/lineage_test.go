//go:build linux

package process_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/spawn"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// hiding starts a child as its very first act, which keeps neither its session, its parent, its environment nor its output.
const hiding = `(env -i setsid sh -c 'echo $$ > pid; exec sleep 600' > /dev/null 2>&1 &)
for k in $(seq 1200); do [ -s pid ] && break; sleep 0.05; done; echo ready; exec sleep 600`

// childOf returns the process whose number an instance has written, and ends it with the test.
func (n *node) childOf(t *testing.T, id string) (isAlive func() bool) {
	n.output(t, id, "ready")
	text, err := os.ReadFile(filepath.Join(n.cfg.Dir, id, "work", "pid"))
	must(t, err)

	var pid int
	_, err = fmt.Sscan(string(text), &pid)
	must(t, err)
	child, err := os.FindProcess(pid)
	must(t, err)
	t.Cleanup(func() { _ = child.Kill() })

	return func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		return err == nil && !strings.Contains(string(stat), ") Z ")
	}
}

func TestAChildThatHidesEndsWithItsInstanceWithoutCgroups(t *testing.T) {
	n := open(t, allowShell)
	first := n.run(t, shell("crashes", hiding))
	n.run(t, shell("stops", hiding))
	ofCrash, ofStop := n.childOf(t, "crashes"), n.childOf(t, "stops")

	must(t, syscall.Kill(first.PID, syscall.SIGKILL))
	drivertest.Eventually(t, "the child of the crashed instance has ended", func() bool { return !ofCrash() })
	if !ofStop() {
		t.Fatal("the child of another instance was killed")
	}

	n.reopen(t)
	_, err := n.Stop(t.Context(), "stops", driver.StopSpec{Term: first.Term, Signal: "TERM", Timeout: time.Minute})
	must(t, err)
	if ofStop() {
		t.Error("a child has outlived the stop of an adopted instance")
	}
}

func TestAChildWithoutTheLineageIsFoundByItsEnvironment(t *testing.T) {
	n := open(t, allowShell)
	st := n.run(t, shell("resets", strings.Replace(hiding, "env -i", "prlimit --locks=1000:", 1)))
	isAlive := n.childOf(t, "resets")

	_, err := n.Stop(t.Context(), "resets", driver.StopSpec{Term: st.Term, Signal: "TERM", Timeout: time.Minute})
	must(t, err)
	if isAlive() {
		t.Error("the child has outlived its instance")
	}
}

func TestAHelperThatStartsBesideAnInstanceDoesNotInheritItsLineage(t *testing.T) {
	const lineage = 1234567890
	for name, start := range map[string]func(*exec.Cmd) error{
		"Start": spawn.Start,
		"StartProcess": func(cmd *exec.Cmd) (err error) {
			cmd.Process, err = spawn.StartProcess(cmd.Path, cmd.Args, &os.ProcAttr{})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			instance, helper := exec.Command("sleep", "120"), exec.Command("sleep", "120")
			started := make(chan error, 1)
			must(t, process.ForkWithLineage(lineage, func() error {
				go func() { started <- start(helper) }()
				<-time.After(100 * time.Millisecond) // the helper's chance to go first
				return instance.Start()
			}))
			must(t, <-started)

			for cmd, want := range map[*exec.Cmd]bool{instance: true, helper: false} {
				limits, err := os.ReadFile(fmt.Sprintf("/proc/%d/limits", cmd.Process.Pid))
				if err != nil || strings.Contains(string(limits), fmt.Sprint(lineage)) != want {
					t.Errorf("want the lineage: %v; got %v\n%s", want, err, limits)
				}
				_ = cmd.Process.Kill()
				_, _ = cmd.Process.Wait()
			}
		})
	}
}

func TestPHPFPMEndsWithItsInstanceWithoutCgroups(t *testing.T) {
	program := tier.RequireProgram(t, "php-fpm8.2")

	n := open(t, allowShell)
	st := n.run(t, shell("php", `printf '[global]\npid=%s/pid\nerror_log=/dev/null\ndaemonize=no\n[www]\nlisten=socket\npm=static\npm.max_children=1\n' "$PWD" > conf
`+program+` -n -R -p "$PWD" -y conf > /dev/null 2>&1 &
for k in $(seq 1200); do [ -s pid ] && break; sleep 0.05; done; echo ready; exec sleep 600`))
	isAlive := n.childOf(t, "php")

	_, err := n.Stop(t.Context(), "php", driver.StopSpec{Term: st.Term, Signal: "TERM", Timeout: time.Minute})
	must(t, err)
	if isAlive() {
		t.Error("the master has outlived its instance")
	}
}
