package artifact_test

import (
	"archive/tar"
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/artifact"
)

var projectFiles = []string{
	".env", ".env.example", "a.log", "app", "config/master.key", "config/routes", "logs/keep", "logs/x.log",
	"node_modules/m/index.js", "web/.env", "web/build/out", "web/config/master.key", "web/node_modules", "x[1]",
}

func writeProject(t *testing.T, ignoreFile, rules string) string {
	dir := t.TempDir()
	for _, name := range append(slices.Clip(projectFiles), ignoreFile) {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(rules), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// leftOut returns the project's files that an upload of a directory lacks.
func leftOut(t *testing.T, dir string) string {
	var packed bytes.Buffer
	if _, err := artifact.Pack(t.Context(), &packed, dir); err != nil {
		t.Fatal(err)
	}

	missing := slices.Clone(projectFiles)
	archive := tar.NewReader(&packed)
	for h, err := archive.Next(); err == nil; h, err = archive.Next() {
		missing = slices.DeleteFunc(missing, func(name string) bool { return name == h.Name })
	}
	return strings.Join(missing, " ")
}

func TestIgnoreFileIsReadAsGitWould(t *testing.T) {
	for rules, want := range map[string]string{
		"# .env\n\n":               "",
		".env":                     ".env web/.env",
		"\ufeff/.env\r\n":          ".env",
		".env*\n!.env.example":     ".env web/.env",
		"config/master.key":        "config/master.key",
		"**/config/*.key":          "config/master.key web/config/master.key",
		"node_modules/":            "node_modules/m/index.js",
		"logs\n!logs/keep":         "logs/keep logs/x.log",
		"logs/**\n!logs/keep":      "logs/x.log",
		"web/**/out\n[!b-z].log  ": "a.log web/build/out",
		`x\[1\]`:                   "x[1]",
	} {
		dir := writeProject(t, ".pacelineignore", rules)
		if got := leftOut(t, dir); got != want {
			t.Errorf("%q leaves out %q, want %q", rules, got, want)
		}

		if exec.Command("git", "-C", dir, "init", "-q").Run() != nil {
			continue
		}
		listed, err := exec.Command("git", "-C", dir, "ls-files", "--others", "--ignored", "--exclude-from=.pacelineignore").Output()
		if got := strings.Join(strings.Fields(string(listed)), " "); err != nil || got != want {
			t.Errorf("with %q, Git leaves out %q (%v), want %q", rules, got, err, want)
		}
	}
}

func TestNoOtherIgnoreFileIsRead(t *testing.T) {
	for _, name := range []string{".gitignore", ".dockerignore", "web/.pacelineignore"} {
		if got := leftOut(t, writeProject(t, name, "*")); got != "" {
			t.Errorf("%s leaves out %s", name, got)
		}
	}
}

func TestAPatternThatWouldMatchNothingIsRefused(t *testing.T) {
	for _, pattern := range []string{"[a", `config\master.key`, "../secret", "a//b"} {
		_, err := artifact.Pack(t.Context(), io.Discard, writeProject(t, ".pacelineignore", "app\n"+pattern))
		if err == nil || !strings.Contains(err.Error(), "line 2") {
			t.Errorf("%q: %v", pattern, err)
		}
	}
}

func TestOneFileHasTheDigestOfItsDirectory(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a.conf"), []byte("text"), 0o600); err != nil {
		t.Fatal(err)
	}

	want, _ := artifact.Pack(t.Context(), io.Discard, dir)
	if got, err := artifact.PackContent(io.Discard, "a.conf", []byte("text"), false); err != nil || got != want {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
}
