package compat_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/compat"
	"github.com/pacelinehq/paceline/internal/testing/release"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// goProblems compares the public Go packages of the working tree with those of a release.
func goProblems(t *testing.T, r release.Release) []string {
	t.Helper()
	source, err := r.Source(t.Context())
	if errors.Is(err, release.ErrNoHistory) {
		t.Skipf("the Go API is not checked: %v", err)
	}
	must(t, err)

	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "go", "run", "./apicheck", source, root(t))
	cmd.Dir = filepath.Join(root(t), "tools")
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, &stderr)
	}

	changes := strings.FieldsFunc(string(out), func(c rune) bool { return c == '\n' })
	return compat.Judge(changes, accepted(t, r, "accepted-go.txt"))
}

// TestGoAPI: a Go program written against a release compiles, but for the accepted differences.
func TestGoAPI(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, r := range release.List() {
		t.Run(r.Name(), func(t *testing.T) {
			if problems := goProblems(t, r); len(problems) > 0 {
				t.Errorf("keep the old name in the package's deprecated.go (see DESIGN.md):\n%s", strings.Join(problems, "\n"))
			}
		})
	}
}

// TestGoAPIPlanted: a method that is removed from the real code is reported, in either module.
func TestGoAPIPlanted(t *testing.T) {
	tier.Require(t, tier.CI)
	replace := map[string]string{}
	for dir, method := range map[string]string{"httpapi/httpapitest": ") Calls(", "routing/xds": ") Shutdown("} {
		files, err := filepath.Glob(filepath.Join(root(t), dir, "*.go"))
		must(t, err)
		for _, file := range files {
			text, err := os.ReadFile(file)
			must(t, err)
			if bytes.Contains(text, []byte(method)) {
				replace[file] = filepath.Join(t.TempDir(), "planted.go")
				must(t, os.WriteFile(replace[file], bytes.ReplaceAll(text, []byte(method), []byte(") Planted(")), 0o600))
			}
		}
	}

	raw, err := json.Marshal(map[string]any{"Replace": replace})
	must(t, err)
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	must(t, os.WriteFile(overlay, raw, 0o600))
	t.Setenv("GOFLAGS", os.Getenv("GOFLAGS")+" -overlay="+overlay)

	wantReported(t, goProblems(t, release.Latest()), []string{
		"broken: httpapi/httpapitest: (*Cluster).Calls: removed",
		"broken: routing/xds: (*Server).Shutdown: removed",
	})
}
