package fsmtest

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// Rule is one that random walks must find missing.
type Rule struct {
	Name string
	// File has the text With once. The rule is gone when Without stands there.
	File, With, Without string
}

// CheckRules builds the package in the working directory once without each rule, and expects the tests that run matches to fail.
// That is for the nightly tier; internal/testing/archtest checks at once that each text is still there.
func CheckRules(t *testing.T, rules []Rule, run string) {
	tier.Require(t, tier.Nightly)
	for _, r := range rules {
		t.Run(strings.ReplaceAll(r.Name, " ", "-"), func(t *testing.T) {
			file, err := filepath.Abs(r.File)
			if err != nil {
				t.Fatal(err)
			}
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if strings.Count(string(source), r.With) != 1 {
				t.Fatalf("%s does not have %q once", r.File, r.With)
			}
			dir := t.TempDir()
			changed, overlay := filepath.Join(dir, "changed.go"), filepath.Join(dir, "overlay.json")
			plan, err := json.Marshal(map[string]any{"Replace": map[string]string{file: changed}})
			if err != nil {
				t.Fatal(err)
			}
			for name, content := range map[string]string{changed: strings.Replace(string(source), r.With, r.Without, 1), overlay: string(plan)} {
				if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			// Most rules are missed within the usual number of walks, or by a test that comes after them.
			out, err := testWith(overlay, run, "", "5m")
			if err == nil {
				out, err = testWith(overlay, run, "40000", "1h")
			}
			switch {
			case err == nil:
				t.Error("nothing fails without the rule")
			case strings.Contains(string(out), "panic: test timed out"):
				t.Log("a test does not end without the rule")
			case !strings.Contains(string(out), "--- FAIL"):
				t.Errorf("the package does not build without the rule:\n%s", out)
			}
		})
	}
}

// testWith runs tests of the package in the working directory, with some of its files replaced.
func testWith(overlay, run, seeds, timeout string) ([]byte, error) {
	cmd := exec.Command("go", "test", "-tags", "nomsgpack", "-vet=off", "-failfast", "-timeout", timeout, "-overlay", overlay, "-run", run, ".")
	cmd.Env = append(os.Environ(), "PACELINE_TIER=ci", "PACELINE_SEEDS="+seeds)
	return cmd.CombinedOutput()
}
