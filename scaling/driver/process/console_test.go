//go:build linux

package process_test

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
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
