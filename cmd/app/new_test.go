package app_test

import (
	"bytes"
	"go/format"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/app"
	"github.com/pacelinehq/paceline/cmd/app/starter"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

func runNew(t *testing.T, args ...string) (output string, code int) {
	var out strings.Builder
	args = append([]string{"new"}, args...)
	code = cli.Run(t.Context(), app.NewRoot(cli.Options{Out: &out, Err: &out, OmitVerbs: true}), args)
	return out.String(), code
}

func TestNewWritesEachStarter(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("PATH", "")

	for _, l := range starter.Languages {
		out, code := runNew(t, l.Name, "--lang", l.Name, "-o", "json")
		for _, want := range []string{"warning: " + l.Tool + " is not on your PATH", `"` + l.Handler + `"`, `"paceline.yaml"`, `".pacelineignore"`} {
			if code != exit.OK || !strings.Contains(out, want) {
				t.Errorf("%s: exit code %d, and no %s in\n%s", l.Name, code, want, out)
			}
		}

		info, err := os.Stat(filepath.Join(l.Name, l.Command))
		if l.Build == "" && (err != nil || info.Mode()&0o100 == 0) {
			t.Errorf("%s: %s is not executable: %v", l.Name, l.Command, err)
		}
	}

	for _, name := range []string{"go/main.go", "go/handler.go", "go/handler_test.go", "go/flow_test.go"} {
		source, err := os.ReadFile(name)
		formatted, _ := format.Source(source)
		if err != nil || !bytes.Equal(source, formatted) {
			t.Errorf("%s is not formatted: %v", name, err)
		}
	}
}

func TestNewRefusesAndChangesNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, err := range []error{os.Mkdir("folder", 0o700), os.WriteFile("file", nil, 0o600), os.Symlink("nowhere", "link")} {
		if err != nil {
			t.Fatal(err)
		}
	}

	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"folder", exit.Conflict, "already exists"},
		{"file", exit.Conflict, "already exists"},
		{"link", exit.Conflict, "already exists"},
		{"My_Cart", exit.Usage, "lower-case letters"},
		{"folder/cart", exit.Usage, "current directory"},
		{strings.Repeat("a", 59), exit.Usage, "too long"},
		{"cart --lang ruby", exit.Usage, "python, node, php, go"},
		{"cart --example shop", exit.Usage, "cart, chat"},
		{"chat --example chat --lang go", exit.Usage, "no chat in go"},
		{"cart -o xml", exit.Usage, "--output"},
		{"", exit.Usage, "missing argument: NAME"},
	} {
		out, code := runNew(t, strings.Fields(c.args)...)
		if code != c.code || !strings.Contains(out, c.want) {
			t.Errorf("new %s: exit code %d, want %d and %q, in\n%s", c.args, code, c.code, c.want, out)
		}
	}

	top, _ := filepath.Glob("*")
	below, _ := filepath.Glob("*/*")
	if got := strings.Join(append(top, below...), " "); got != "file folder link" {
		t.Errorf("the directory has %s", got)
	}
}
