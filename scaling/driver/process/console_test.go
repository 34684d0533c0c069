//go:build linux

package process_test

import (
	"bufio"
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

func allowOnlyShell(c *process.Config) { c.Allow = []string{"/bin/sh"} }

func shellSpec(id, script string) driver.Spec {
	s := sample(id, "-c", script)
	s.Command, s.Environment = "/bin/sh", map[string]string{"GREETING": "hello"}
	return s
}

func TestConsoles(t *testing.T) {
	tier.Require(t, tier.CI)
	drivertest.RunConsoles(t, func(t *testing.T) *drivertest.ConsoleHarness {
		return &drivertest.ConsoleHarness{Driver: open(t, allowOnlyShell).Driver, Spec: shellSpec}
	})
}

func TestAConsoleRunsOnlyAllowedPrograms(t *testing.T) {
	n := open(t, allowOnlyShell)
	n.run(t, shellSpec("host", "exec sleep 120"))

	for _, command := range []string{"cat", "/bin/cat", "../bin/sh", "/bin/../bin/sh"} {
		if _, err := n.ExecConsole(t.Context(), "host", driver.ConsoleExec{Argv: []string{command}}); fsm.KindOf(err) != fsm.Forbidden {
			t.Errorf("%s: %v", command, err)
		}
	}
}

// Servers such as nginx and Redis overwrite their environment, and a restarted node has no copy of it.
func TestAConsoleHasTheEnvironmentOfAnAdoptedInstance(t *testing.T) {
	n := open(t, allowOnlyShell)
	spec := shellSpec("host", "exec env -i /bin/sh -c 'echo ready; sleep 120'")
	n.run(t, spec)
	n.output(t, "host", "ready")
	n.reopen(t)

	s, err := n.ExecConsole(t.Context(), "host", driver.ConsoleExec{
		Argv: []string{"sh", "-c", `echo "$GREETING $PACELINE_INSTANCE"`},
		Spec: func(context.Context) (driver.Spec, error) { return spec, nil },
	})
	must(t, err)
	defer s.Close()

	var out strings.Builder
	if _, err := s.Wait(&out, io.Discard); err != nil || out.String() != "hello host\n" {
		t.Errorf("%q, %v", &out, err)
	}
}

// startConsole runs a script in the instance "host", and returns its output and a function that waits for its end.
func (n *node) startConsole(t *testing.T, script string) (*bufio.Reader, func() driver.Exit) {
	t.Helper()
	s, err := n.ExecConsole(t.Context(), "host", driver.ConsoleExec{Argv: []string{"sh", "-c", script}})
	must(t, err)
	t.Cleanup(s.Close)

	output, stdout := io.Pipe()
	t.Cleanup(func() { _ = output.Close() })

	var exit driver.Exit
	ended := make(chan error, 1)
	go func() {
		var err error
		exit, err = s.Wait(stdout, io.Discard)
		_ = stdout.Close()
		ended <- err
	}()

	return bufio.NewReader(output), func() driver.Exit {
		_, _ = io.Copy(io.Discard, output)
		must(t, <-ended)
		return exit
	}
}

// Many programs respond to a stop signal with status 0, finished or not.
func TestAConsoleDoesNotGetTheStopSignalOfItsInstance(t *testing.T) {
	n := open(t, allowOnlyShell)
	n.run(t, shellSpec("host", "trap '' TERM; echo ready; exec sleep 120"))
	n.output(t, "host", "ready")

	output, wait := n.startConsole(t, "trap 'exit 0' TERM; echo ready; while :; do sleep 0.1; done")
	_, err := output.ReadString('\n')
	must(t, err)

	ctx, cancel := context.WithCancel(t.Context())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		_, _ = n.Stop(ctx, "host", driver.StopSpec{Term: 1, Signal: "TERM", SignalAll: true, Timeout: time.Hour})
	}()

	if exit := wait(); exit.Signal != "KILL" || exit.Note != "its instance has stopped" {
		t.Errorf("got %+v", exit)
	}
	cancel()
	<-stopped
}

// Programs such as pg_dumpall and Python find their other files by their name.
func TestAConsoleIsCalledByThePathAtWhichItWasFound(t *testing.T) {
	n := open(t, allowOnlyShell)
	spec := shellSpec("host", "exec /bin/sleep 120")
	spec.Environment["PATH"] = "/nowhere"
	n.run(t, spec)

	output, wait := n.startConsole(t, `echo "$0"`)
	if name, _ := output.ReadString('\n'); name != "/bin/sh\n" {
		t.Errorf("got %q", name)
	}
	wait()
}

func TestASignalWithoutANameIsNoSuccess(t *testing.T) {
	n := open(t, allowOnlyShell)
	n.run(t, shellSpec("host", "exec sleep 120"))

	_, wait := n.startConsole(t, "kill -40 $$")
	if exit := wait(); exit.Clean() || exit.Signal != "40" {
		t.Errorf("got %+v", exit)
	}
}
