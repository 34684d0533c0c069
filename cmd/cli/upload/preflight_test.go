package upload_test

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/upload"
)

func TestPreflight(t *testing.T) {
	const (
		linux    = "\x7fELF______________\x3e\x00"
		linuxARM = "\x7fELF______________\xb7\x00"
		mac      = "\xcf\xfa\xed\xfe\x0c_______________"
		packages = ".venv/lib/python3.11/site-packages/"
	)
	type files = map[string]string

	for name, c := range map[string]struct {
		files      files
		command    string
		virtualEnv string
		want       string // part of the only warning; "" for none
	}{
		"the nodes' library":              {files: files{packages + "a/x.so": linux}},
		"another processor":               {files: files{packages + "a/x.so.1": linuxARM, packages + "b/x.so": linux}, want: "a/x.so.1 is for linux/arm64"},
		"one line for a package":          {files: files{"node_modules/a/x.node": mac, "node_modules/a/y.dylib": mac}, want: "a/x.node is for darwin/arm64"},
		"a universal binary":              {files: files{packages + "x.so": "\xca\xfe\xba\xbe"}, want: "is for darwin,"},
		"a package with all platforms":    {files: files{"node_modules/a/mac/x.node": mac, "node_modules/a/linux/x.node": linux}},
		"a package for each platform":     {files: files{"node_modules/@a/b-darwin-arm64/x.node": mac, "node_modules/@a/b-linux-x64/x.node": linux}},
		"a package inside another":        {files: files{"node_modules/a/x.node": linux, "node_modules/a/node_modules/b/x.node": mac}, want: "b/x.node"},
		"an ignored library":              {files: files{"target/x.dylib": mac, ".pacelineignore": "target/"}},
		"an editable package":             {files: files{packages + "__editable__.a-1.pth": "import finder"}, want: "without -e"},
		"a path on this machine":          {files: files{packages + "a.pth": "# a\n/src/a\n", packages + "b.pth": "import b"}, want: "a.pth"},
		"the system's packages":           {files: files{".venv/pyvenv.cfg": "include-system-site-packages = true\n", "main.py": "import dependencies"}, want: "--system-site-packages"},
		"ignored packages":                {files: files{"node_modules/a/x.js": "", ".pacelineignore": "node_modules/"}, want: "leaves out node_modules"},
		"an ignored build":                {files: files{".pacelineignore": "dist/"}, want: "leaves out dist"},
		"a virtualenv elsewhere":          {files: files{"main.py": ""}, virtualEnv: "/envs/a", want: "/envs/a is not uploaded"},
		"its own virtualenv":              {files: files{".venv/pyvenv.cfg": "include-system-site-packages = false\n", "main.py": "import dependencies"}, virtualEnv: "/envs/a"},
		"a virtualenv that is not loaded": {files: files{".venv/pyvenv.cfg": "", "main.py": "import flask"}, want: "does not load .venv"},
		"a command in the virtualenv":     {files: files{".venv/pyvenv.cfg": ""}, command: "./.venv/bin/gunicorn", want: "by paths on this machine"},
	} {
		dir := t.TempDir()
		for file, content := range c.files {
			path := filepath.Join(dir, file)
			if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		got := upload.Preflight{Dir: dir, Command: cmp.Or(c.command, "main.py"), BuildOutput: []string{"dist"}, VirtualEnv: c.virtualEnv}.Warnings("linux/amd64")
		if len(got) != min(len(c.want), 1) || !strings.Contains(strings.Join(got, ""), c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
