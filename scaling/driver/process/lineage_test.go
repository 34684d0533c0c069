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

	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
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

func TestPHPFPMEndsWithItsInstanceWithoutCgroups(t *testing.T) {
	program, err := exec.LookPath("php-fpm8.2")
	if err != nil {
		t.Skip("needs php-fpm8.2")
	}

	n := open(t, allowShell)
	st := n.run(t, shell("php", `printf '[global]\npid=%s/pid\nerror_log=/dev/null\ndaemonize=no\n[www]\nlisten=socket\npm=static\npm.max_children=1\n' "$PWD" > conf
`+program+` -n -R -p "$PWD" -y conf > /dev/null 2>&1 &
for k in $(seq 1200); do [ -s pid ] && break; sleep 0.05; done; echo ready; exec sleep 600`))
	isAlive := n.childOf(t, "php")

	_, err = n.Stop(t.Context(), "php", driver.StopSpec{Term: st.Term, Signal: "TERM", Timeout: time.Minute})
	must(t, err)
	if isAlive() {
		t.Error("the master has outlived its instance")
	}
}
