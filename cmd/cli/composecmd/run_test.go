package composecmd_test

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/composecmd"
	"github.com/pacelinehq/paceline/cmd/compose"
)

func TestAVariableWithoutAValueComesFromTheShellOrTheEnvFile(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"compose.yaml": "services: {web: {image: app}}", ".env": "OF_FILE=file\nOF_BOTH=file\nEMPTY=file\nGIVEN=file\nUNNAMED=file\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	shell := map[string]string{"OF_BOTH": "shell", "EMPTY": ""}
	files, err := compose.Load(t.Context(), compose.Options{Files: []string{filepath.Join(dir, "compose.yaml")}, Name: "shop", Environment: shell})
	if err != nil {
		t.Fatal(err)
	}

	flags, getenv := []string{"OF_FILE", "OF_BOTH", "EMPTY", "GIVEN=a=b", "UNSET"}, func(name string) string { return shell[name] }
	want := map[string]string{"OF_FILE": "file", "OF_BOTH": "shell", "EMPTY": "", "GIVEN": "a=b"}
	if got := composecmd.VariablesOf(flags, getenv, files); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}

	want = map[string]string{"OF_BOTH": "shell", "GIVEN": "a=b"}
	if got := composecmd.VariablesOf(flags, getenv, nil); !maps.Equal(got, want) {
		t.Errorf("without files: got %v, want %v", got, want)
	}
}
