package compat_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/compat"
	"github.com/pacelinehq/paceline/internal/testing/release"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// newNamesFile lists the exported Go names that were added on purpose since the latest release.
const newNamesFile = "testdata/new-go-names.txt"

const newNamesHeader = `# The exported Go names outside internal/ that the latest release lacks. The next release promises each of them for good,
# so review every new line: a name that users do not need belongs under internal/. See ../DESIGN.md.
`

// compareGo compares the public Go packages of the working tree with those of a release. It returns the breaks, and the new names.
func compareGo(t *testing.T, r release.Release) (problems, added []string) {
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

	var changes []string
	for _, line := range strings.FieldsFunc(string(out), func(c rune) bool { return c == '\n' }) {
		if name, isNew := strings.CutPrefix(line, "+ "); isNew {
			added = append(added, name)
		} else {
			changes = append(changes, line)
		}
	}
	return compat.Judge(changes, accepted(t, r, "accepted-go.txt")), added
}

// newNameProblems returns the edits that would make [newNamesFile] list exactly the added names.
func newNameProblems(t *testing.T, added []string) (problems []string) {
	t.Helper()
	reviewed, err := compat.ReadAccepted(newNamesFile)
	must(t, err)

	for _, name := range added {
		if !slices.Contains(reviewed, name) {
			problems = append(problems, "add the line:    "+name)
		}
	}
	for _, name := range reviewed {
		if !slices.Contains(added, name) {
			problems = append(problems, "delete the line: "+name)
		}
	}
	return problems
}

// TestGoAPI: a Go program written against a release compiles, but for the accepted differences. Each name that
// the latest release lacks is in the reviewed list.
func TestGoAPI(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, r := range releases() {
		t.Run(r.Name(), func(t *testing.T) {
			problems, added := compareGo(t, r)
			if len(problems) > 0 {
				t.Errorf("keep the old name in the package's deprecated.go (see DESIGN.md):\n%s", strings.Join(problems, "\n"))
			}
			if r != latest() {
				return
			}

			if edits := newNameProblems(t, added); len(edits) > 0 {
				t.Errorf("an exported name is a permanent promise: unexport a new one, or move it under internal/. If users need it,\n"+
					"edit internal/testing/compat/%s:\n%s", newNamesFile, strings.Join(edits, "\n"))
			}
		})
	}
}

// TestRecordNewNames is a command: with -record it writes [newNamesFile], whose difference is then reviewed.
func TestRecordNewNames(t *testing.T) {
	if !*record { //archtest:ok it is a command
		t.Skip("it needs -record")
	}

	_, added := compareGo(t, latest())
	text := newNamesHeader
	for _, name := range added {
		text += name + "\n"
	}
	must(t, os.WriteFile(newNamesFile, []byte(text), 0o644))
}

// TestGoAPIPlanted: a method that is renamed in the real code is reported as removed and as new, in either module.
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

	problems, added := compareGo(t, latest())
	wantReported(t, slices.Concat(problems, newNameProblems(t, added)), []string{
		"broken: httpapi/httpapitest: (*Cluster).Calls: removed",
		"broken: routing/xds: (*Server).Shutdown: removed",
		"add the line:    httpapi/httpapitest: Cluster.Planted",
		"add the line:    routing/xds: Server.Planted",
	})
}
