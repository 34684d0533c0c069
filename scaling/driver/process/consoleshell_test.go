//go:build linux

package process_test

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

func trustDeployers(c *process.Config) { c.TrustsDeployers = true }

func TestTrustGivesAConsoleAShell(t *testing.T) {
	n := open(t, trustDeployers)
	n.serve(t, "host")

	for _, shell := range []string{"sh", "/bin/sh"} {
		s, err := n.ExecConsole(t.Context(), "host", driver.ConsoleExec{Argv: []string{shell, "-c", `echo "$PACELINE_INSTANCE" | cat`}})
		must(t, err)
		t.Cleanup(s.Close)

		var out strings.Builder
		if _, err := s.Wait(&out, io.Discard); err != nil || out.String() != "host\n" {
			t.Errorf("%s: %q, %v", shell, &out, err)
		}
	}
}

func TestTrustAllowsNothingButAConsolesShell(t *testing.T) {
	n := open(t, trustDeployers)
	n.serve(t, "host")

	for _, command := range []string{"cat", "/bin/cat", "/no/such/file", "../bin/sh", "/bin/../bin/sh", ".."} {
		if _, err := n.ExecConsole(t.Context(), "host", driver.ConsoleExec{Argv: []string{command}}); fsm.KindOf(err) != fsm.Forbidden {
			t.Errorf("%s: %v", command, err)
		}
	}

	if _, err := n.Start(t.Context(), shellSpec("other", "true")); fsm.KindOf(err) != fsm.Forbidden {
		t.Errorf("a template's shell: %v", err)
	}
	if err := n.Exec(t.Context(), "host", []string{"/bin/sh", "-c", "true"}); err == nil {
		t.Error("a check has run a shell")
	}
}

func TestNoShellWhereADeployGivesLess(t *testing.T) {
	for name, c := range map[string]struct {
		restart   func(*process.Config)
		inCopy    bool
		needsRoot bool
	}{
		"without trust":        {restart: func(c *process.Config) { c.TrustsDeployers = false }},
		"in a copy":            {restart: func(*process.Config) {}, inCopy: true},
		"with another user":    {restart: asNobody, needsRoot: true},
		"without new launches": {restart: func(c *process.Config) { c.Private, c.RequireConfinement = []string{filepath.Dir(c.Dir)}, true }},
	} {
		t.Run(name, func(t *testing.T) {
			if c.needsRoot {
				needRoot(t)
			}
			n := open(t, trustDeployers)
			n.serve(t, "host")
			c.restart(&n.cfg)
			n.reopen(t)

			for _, shell := range []string{"sh", "/bin/sh", "bash"} {
				_, err := n.ExecConsole(t.Context(), "host", driver.ConsoleExec{Argv: []string{shell}, InCopy: c.inCopy})
				if fsm.KindOf(err) != fsm.Forbidden {
					t.Errorf("%s: %v", shell, err)
				}
			}
		})
	}
}
