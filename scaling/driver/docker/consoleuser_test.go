//go:build linux

package docker_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
)

func TestACommandWithItsOwnUserAndVariables(t *testing.T) {
	image := toolsImage(t, "users", "sh", "sleep", "id")
	n := openAt(t, docker.DefaultSocket) // it does not allow root
	n.run(t, toolSpec(image, "host", "/bin/sleep", "120"))

	start := func(user, script string) (driver.Session, error) {
		overrides := &driver.Overrides{User: user, Environment: map[string]string{"GREETING": "a=b c"}}
		return n.ExecConsole(t.Context(), "host", driver.ConsoleExec{Overrides: overrides, Argv: []string{"sh", "-c", script}})
	}

	s, err := start("1234:50", `echo "$(id -u):$(id -g) $GREETING"`)
	must(t, err)
	var out bytes.Buffer
	_, err = s.Wait(&out, &out)
	s.Close()
	if err != nil || out.String() != "1234:50 a=b c\n" {
		t.Errorf("got %q, %v", &out, err)
	}

	for user, want := range map[string]fsm.Kind{"root": fsm.Forbidden, "0:50": fsm.Forbidden, "000": fsm.Forbidden, "+0": fsm.Invalid, "nobody": fsm.Invalid} {
		if _, err := start(user, "id"); fsm.KindOf(err) != want {
			t.Errorf("as %s: %v, want %s", user, err, want)
		}
	}

	s, err = start("1234", "exec sleep 119")
	must(t, err)
	s.Close()
	drivertest.Eventually(t, "the command is gone", func() bool {
		top, err := ask("GET", "/containers/"+docker.ContainerName(n.Driver, "host")+"/top", nil)
		return err == nil && !strings.Contains(top, "sleep 119")
	})
}

func TestACommandIsRootOnlyWhereTheNodeAllowsIt(t *testing.T) {
	n := open(t) // it does not allow root
	n.run(t, app("host", ""))

	for _, user := range []string{"root", "0", "000:50"} {
		exec := driver.ConsoleExec{Overrides: &driver.Overrides{User: user}, Argv: []string{"/paceline", "version"}}
		s, err := n.ExecConsole(t.Context(), "host", exec)
		if err == nil {
			s.Close()
		}
		wantError(t, err, fsm.Forbidden, "is root")

		run := app("run", "")
		run.ImageUser, run.RunUser = true, user
		n.refuses(t, run, fsm.Forbidden, "is root")
	}
}
