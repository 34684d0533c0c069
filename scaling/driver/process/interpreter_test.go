//go:build linux

package process_test

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

func TestVirtualenvNeedsAnAllowedInterpreter(t *testing.T) {
	artifact, python := t.TempDir(), t.TempDir()+"/python3"
	must(t, errors.Join(
		os.WriteFile(python, []byte("#!/bin/sh\ntest \"$1\" = check && exit\necho started; exec sleep 600"), 0o755),
		os.MkdirAll(artifact+"/venv/bin", 0o755),
		os.Symlink(python, artifact+"/venv/bin/python3"),
		os.Symlink("python3", artifact+"/venv/bin/python"),
		os.Symlink("python3", artifact+"/venv/bin/sh"),
		os.Symlink("loop", artifact+"/loop"),
	))

	s := sample("web")
	s.ArtifactDir, s.Command = artifact, "venv/bin/python"

	_, err := open(t).Start(t.Context(), s)
	if fsm.KindOf(err) != fsm.Forbidden || !strings.Contains(err.Error(), python) {
		t.Errorf("without --allow: %v", err)
	}

	n := open(t, func(c *process.Config) { c.Allow = []string{python} })
	n.run(t, s)
	n.output(t, "web", "started")
	must(t, n.Exec(t.Context(), "web", []string{"venv/bin/python3", "check"}))

	for _, command := range []string{"venv/bin/sh", "loop"} {
		s.ID, s.Command = "other", command

		_, err := n.Start(t.Context(), s)
		if fsm.KindOf(err) != fsm.Invalid {
			t.Errorf("%s: %v", command, err)
		}
	}
}

func TestMissingInterpreterIsNamed(t *testing.T) {
	artifact := t.TempDir()
	must(t, os.MkdirAll(artifact+"/venv/bin", 0o755))
	n := open(t, func(c *process.Config) { c.Allow = []string{artifact + "/"} })

	type program struct{ command, content, path, remedy string }
	programs := []program{
		{"run", "#! /no/ruby -w\n", `"/no/ruby"`, "install it"},
		{"nested", "#!./run\n", `"/no/ruby"`, "install it"},
		{"denied", "#!/etc/passwd\n", `"/etc/passwd"`, "may not run"},
		{"dos", "#!/bin/sh\r\n", `"/bin/sh\r"`, "line endings"},
		{"venv/bin/gunicorn", "#!/no/shop/venv/bin/python3\n", `"/no/shop/venv/bin/python3"`, "--command venv/bin/python3 --arg venv/bin/gunicorn"},
		{artifact + "/preinstalled", "#!/no/perl\n", `"/no/perl"`, "install it"},
	}

	shell, _ := os.ReadFile("/bin/sh")
	if bytes.Contains(shell, []byte("/ld-linux")) {
		programs = append(programs, program{"binary", strings.Replace(string(shell), "/ld-linux", "/ld-other", 1), "/ld-other", "statically"})
	}

	for _, p := range programs {
		must(t, os.WriteFile(artifact+"/"+strings.TrimPrefix(p.command, artifact), []byte(p.content), 0o755))

		s := sample("web")
		s.ArtifactDir, s.Command = artifact, p.command

		_, err := n.Start(t.Context(), s)
		if err == nil || !strings.Contains(err.Error(), p.path) || !strings.Contains(err.Error(), p.remedy) {
			t.Errorf("%s: %v; want %s and %q", p.command, err, p.path, p.remedy)
		}
	}
}
