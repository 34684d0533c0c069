//go:build linux

package starter_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/app/starter"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestEachStartersTestRunsSavedTurns gives the cart a turn that it handles, and then one whose values it cannot read.
func TestEachStartersTestRunsSavedTurns(t *testing.T) {
	const good = `{"kind": "request", "method": "POST", "body": {"name": "tea"}, "values": {"items": ["milk"]}}`
	refused := strings.Replace(good, `"tea"`, `5`, 1)
	bad := map[string]string{
		"turn-crash.json":   strings.Replace(good, `["milk"]`, `5`, 1),
		"turn-refusal.json": strings.Replace(refused, "request", "message", 1), // only a client takes a 400
	}

	for _, l := range starter.Languages {
		t.Run(l.Name, func(t *testing.T) {
			tier.Require(t, tier.CI)
			if l.Name == "go" {
				tier.Require(t, tier.Nightly) // it compiles the standard library
			}
			tier.RequireProgram(t, l.Tool)
			dir := filepath.Join(t.TempDir(), "cart")
			_, err := starter.Starter{Language: l, Example: starter.Cart}.Write(dir)
			must(t, err)

			testWith := func(name, turn string, env ...string) (output string, err error) {
				must(t, os.WriteFile(filepath.Join(dir, name), []byte(turn), 0o600))
				defer func() { must(t, os.Remove(filepath.Join(dir, name))) }()

				cmd := exec.CommandContext(t.Context(), "sh", "-c", l.Test)
				cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
				out, err := cmd.CombinedOutput()
				return string(out), err
			}

			for _, turn := range []string{good, refused} {
				if out, err := testWith("turn-good.json", turn); err != nil {
					t.Errorf("%s fails: %v\n%s", turn, err, out)
				}
			}
			for name, turn := range bad {
				if out, err := testWith(name, turn); err == nil || !strings.Contains(out, name) {
					t.Errorf("%s passes, or is not named: %v\n%s", name, err, out)
				}
			}

			// A task runs only if that is allowed. The cart then gives it no result.
			const task = `{"kind": "task", "method": "", "body": null, "values": {}}`
			for env, isHeld := range map[string]bool{"RUN_SAVED_TASKS=": true, "RUN_SAVED_TASKS=1": false} {
				if out, err := testWith("turn-task.json", task, env); err == nil || strings.Contains(out, "would call the outside") != isHeld {
					t.Errorf("with %s, a task ends with %v\n%s", env, err, out)
				}
			}
		})
	}
}
