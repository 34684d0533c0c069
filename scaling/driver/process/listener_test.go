//go:build linux

package process_test

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/text/phrase"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

func TestWhoseListenerIsOnThePort(t *testing.T) {
	n := open(t)
	for _, mode := range []string{"listen", "child-listens"} {
		st := n.run(t, sample(mode, mode))
		n.output(t, mode, "hello")
		if own := n.Listeners(mode); len(own) != 1 || !strings.HasSuffix(st.Address, fmt.Sprint(":", own[0].Port())) {
			t.Errorf("%s: the instance at %s listens on %v", mode, st.Address, own)
		}
		for range 2 { // the second look uses the result of the first
			if n.IsPortTaken(mode) {
				t.Errorf("%s: its own listener counts as another program's", mode)
			}
		}
	}

	st := n.serve(t, "slow")
	_, port, _ := net.SplitHostPort(st.Address)
	if n.IsPortTaken("slow") {
		t.Error("a free port is taken")
	}

	for address, want := range map[string]bool{st.Address: true, "127.0.0.99:" + port: false} {
		l, err := net.Listen("tcp", address)
		must(t, err)
		if got := n.IsPortTaken("slow"); got != want {
			t.Errorf("with a listener at %s: got %t", address, got)
		}
		must(t, l.Close())
	}
}

func TestTheListenerOfAContainerEngineIsAccepted(t *testing.T) {
	n := open(t)
	l, err := net.Listen("tcp", n.serve(t, "wrapper").Address)
	must(t, err)
	defer l.Close() //nolint:errcheck // nothing is written

	name, err := os.ReadFile("/proc/self/comm")
	must(t, err)
	must(t, os.WriteFile("/proc/self/comm", []byte("docker-proxy"), 0))
	defer func() { must(t, os.WriteFile("/proc/self/comm", bytes.TrimSpace(name), 0)) }()

	if n.IsPortTaken("wrapper") {
		t.Error("the proxy counts as another program")
	}
}

// Under its systemd unit, a node cannot read the descriptors of dockerd.
func TestAHiddenContainerEngineExcusesOnlyItsOwnUsersListeners(t *testing.T) {
	needRoot(t)
	n := open(t, asNobody)
	address := n.serve(t, "slow").Address

	sleep, err := exec.LookPath("sleep")
	must(t, err)
	program := filepath.Join(t.TempDir(), "dockerd")
	must(t, os.Symlink(sleep, program))
	engine := &exec.Cmd{Path: program, Args: []string{"sleep", "600"}}
	must(t, engine.Start())
	defer func() {
		must(t, engine.Process.Kill())
		_ = engine.Wait() // it reports the signal
	}()

	for uid, want := range map[int]bool{0: false, nobody: true} {
		var l net.Listener
		must(t, process.As(uid, uid, func() (err error) {
			l, err = net.Listen("tcp", address)
			return err
		}))
		must(t, process.As(nobody, nobody, func() error {
			if got := n.IsPortTaken("slow"); got != want {
				t.Errorf("with a listener of user %d: got %t", uid, got)
			}
			return nil
		}))
		must(t, l.Close())
	}
}

func TestTheExitOfADaemonNamesItsChildren(t *testing.T) {
	n := open(t)
	n.run(t, sample("daemon", "daemonize"))
	if reason := n.wait(t, "daemon").Reason(); !strings.Contains(reason, phrase.LeftProcesses) {
		t.Errorf("got the reason %q", reason)
	}

	n.serve(t, "server")
	if reason := n.stop(t, "server").Reason(); strings.Contains(reason, phrase.LeftProcesses) {
		t.Errorf("got the reason %q", reason)
	}
}
