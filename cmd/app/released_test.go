package app_test

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/internal/testing/release"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// latestSource returns the directory with the files of the latest release.
func latestSource(t *testing.T) string {
	t.Helper()
	tier.Require(t, tier.CI)
	tier.SkipWithRaceDetector(t)

	source, err := release.Latest().Source(t.Context())
	if errors.Is(err, release.ErrNoHistory) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return source
}

func matching(t *testing.T, dir, pattern string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(names) == 0 {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	return names
}

// Each command that the manual of the latest release shows still exists, with its flags and arguments.
func TestCommandsOfTheLatestReleaseExist(t *testing.T) {
	source := latestSource(t)
	trees := commandTrees{used: map[*cobra.Command]bool{}}

	n := 0
	for _, pattern := range []string{"README.md", "docs/*.md", "docs/reference/*.md", "examples/*/README.md"} {
		for _, page := range matching(t, source, pattern) {
			raw, err := os.ReadFile(page)
			if err != nil {
				t.Fatal(err)
			}

			eachShown(string(raw), func(text string, whole bool) {
				for _, args := range calls(t, page, text) {
					n++
					if err := trees.parse(args, whole); err != nil {
						t.Errorf("%s: paceline %s\n\t%v", page, strings.Join(args, " "), err)
					}
				}
			})
		}
	}
	if n < 150 {
		t.Errorf("only %d commands were found", n)
	}
}

// The Go programs that the manual of the latest release shows compile with today's packages.
func TestGoProgramsOfTheLatestReleaseCompile(t *testing.T) {
	source := latestSource(t)
	root, err := filepath.Abs(repository)
	if err != nil {
		t.Fatal(err)
	}

	replaced := map[string]string{filepath.Join(root, "client/example_test.go"): filepath.Join(source, "client/example_test.go")}
	for _, file := range matching(t, source, "examples/shardstore/*.go") {
		replaced[filepath.Join(root, "examples/released", filepath.Base(file))] = file
	}
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	raw, _ := json.Marshal(map[string]any{"Replace": replaced}) // texts always encode
	if err := os.WriteFile(overlay, raw, 0o600); err != nil {
		t.Fatal(err)
	}

	for _, verb := range [][]string{{"build", "./examples/released"}, {"test", "./client", "-c", "-vet=off"}} {
		args := append([]string{verb[0], "-tags=nomsgpack", "-overlay", overlay, "-o", os.DevNull}, verb[1:]...)
		compile := exec.CommandContext(t.Context(), "go", args...)
		compile.Dir = root
		if out, err := compile.CombinedOutput(); err != nil {
			t.Errorf("go %s: %v\n%s", strings.Join(verb, " "), err, out)
		}
	}
}
