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

// outputOf waits for a session, and returns its standard output and its exit code.
func outputOf(t *testing.T, s driver.Session) (string, int) {
	t.Helper()
	t.Cleanup(s.Close)

	var out strings.Builder
	exit, err := s.Wait(&out, io.Discard)
	must(t, err)
	return out.String(), exit.Code
}

func TestTrustGivesAConsoleAnyProgram(t *testing.T) {
	n := open(t, trustDeployers)
	n.serve(t, "host")
	withoutPath := sample("bare", "serve")
	withoutPath.Environment = map[string]string{"PATH": "/nowhere"}
	n.run(t, withoutPath)

	const script = `echo "$PACELINE_INSTANCE"`
	for _, c := range []struct {
		id   string
		argv []string
		out  string
		code int
	}{
		{"host", []string{"/bin/sh", "-c", script}, "host\n", 0},
		{"bare", []string{"sh", "-c", script}, "bare\n", 0},
		{"host", []string{"printenv", "PACELINE_INSTANCE"}, "host\n", 0},
		{"host", []string{"echo", "$HOME;", "*"}, "$HOME; *\n", 0},
		{"host", []string{"/no/such/file"}, "", 127},
		{"host", []string{"-i", "echo", "an option"}, "", 127},
	} {
		s, err := n.ExecConsole(t.Context(), c.id, driver.ConsoleExec{Argv: c.argv})
		must(t, err)
		if out, code := outputOf(t, s); out != c.out || code != c.code {
			t.Errorf("%q prints %q, and exits with %d", c.argv, out, code)
		}
	}
}

func TestTrustGivesAnInteractiveRunAShell(t *testing.T) {
	interactive := func(id, copyOf string) driver.Spec {
		s := shellSpec(id, `echo "$GREETING"`)
		s.Console, s.CopyOf = &driver.Console{}, copyOf
		return s
	}

	if _, err := open(t).Start(t.Context(), interactive("untrusted", "")); fsm.KindOf(err) != fsm.Forbidden {
		t.Errorf("without trust: %v", err)
	}
	n := open(t, trustDeployers)
	if _, err := n.Start(t.Context(), interactive("copy", "web")); fsm.KindOf(err) != fsm.Forbidden {
		t.Errorf("in a copy: %v", err)
	}

	n.run(t, interactive("run", ""))
	s, err := n.AttachConsole("run")
	must(t, err)
	if out, _ := outputOf(t, s); out != "hello\n" {
		t.Errorf("the run prints %q", out)
	}
}

func TestTrustAllowsNothingButAConsolesProgram(t *testing.T) {
	n := open(t, trustDeployers)
	n.serve(t, "host")

	if _, err := n.ExecConsole(t.Context(), "host", driver.ConsoleExec{Argv: []string{"A=b", "true"}}); fsm.KindOf(err) != fsm.Forbidden {
		t.Errorf("an assignment: %v", err)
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

			for _, shell := range []string{"sh", "/bin/sh", "ls"} {
				_, err := n.ExecConsole(t.Context(), "host", driver.ConsoleExec{Argv: []string{shell}, InCopy: c.inCopy})
				if fsm.KindOf(err) != fsm.Forbidden {
					t.Errorf("%s: %v", shell, err)
				}
			}
		})
	}
}
