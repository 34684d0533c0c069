package upload_test

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/upload"
)

// writeFolder writes files. Those that begin like a program are executable, and "-> TARGET" is a link.
func writeFolder(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, content := range files {
		file := filepath.Join(dir, name)
		err := os.MkdirAll(filepath.Dir(file), 0o700)

		switch target, isLink := strings.CutPrefix(content, "-> "); {
		case err != nil:
		case isLink:
			err = os.Symlink(target, file)
		case strings.HasPrefix(content, "#!"), strings.HasPrefix(content, "\x7fELF"):
			err = os.WriteFile(file, []byte(content), 0o700)
		default:
			err = os.WriteFile(file, []byte(content), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestAnUploadNamesItsMissingPackages(t *testing.T) {
	const needsPad, script = `{"dependencies": {"pad": "1"}}`, "#!/usr/bin/env node\n"
	type files = map[string]string
	binary := "\x7fELF" + strings.Repeat("\x00", 100)

	cases := map[string]struct {
		files files
		want  string
	}{
		"a service without its workspace": {files{"package.json": needsPad}, "of package.json: pad;"},
		"a workspace":                     {files{"apps/cart/package.json": needsPad, "apps/cart/main.mjs": script, "node_modules/pad/index.js": ""}, ""},
		"a workspace that lacks one":      {files{"apps/cart/package.json": needsPad, "apps/cart/main.mjs": script}, "of apps/cart/package.json: pad;"},
		"a sibling's package":             {files{"a/package.json": needsPad, "a/main.mjs": script, "b/node_modules/pad/index.js": ""}, "of a/package.json: pad;"},
		"another package's package":       {files{"package.json": needsPad, "node_modules/ws/node_modules/pad/index.js": ""}, ": pad;"},
		"all of many":                     {files{"package.json": `{"dependencies": {"g":"","f":"","e":"","d":"","c":"","b":"","a":""}}`}, ": a, b, c, d, e, f, g;"},
		"scoped":                          {files{"package.json": `{"dependencies": {"@s/a": "", "@s/b": ""}}`, "node_modules/@s/a/x.js": ""}, ": @s/b;"},
		"the link of pnpm":                {files{"package.json": needsPad, "node_modules/pad": "-> .pnpm/pad", "node_modules/.pnpm/pad/index.js": ""}, ""},
		"ignored":                         {files{"package.json": needsPad, "node_modules/pad/index.js": "", ".pacelineignore": "node_modules"}, ": pad;"},
		"not needed":                      {files{"package.json": `{"devDependencies": {"a": ""}, "dependencies": {"b": ""}, "optionalDependencies": {"b": ""}}`}, ""},
		"a fixture":                       {files{"main.mjs": script, "test/package.json": needsPad}, ""},
		"Plug'n'Play":                     {files{"package.json": needsPad, ".pnp.cjs": ""}, ""},
		"a binary":                        {files{"package.json": needsPad, "server": binary}, ""},
		"a script with a tool":            {files{"package.json": needsPad, "start": script, "bin/ffmpeg": binary}, ": pad;"},
		"its own node":                    {files{"package.json": needsPad, "bin/node": binary}, ": pad;"},
		"a workspace's member":            {files{"package.json": `{"workspaces": ["./apps/*"]}`, "start": script, "apps/cart/package.json": needsPad}, "of apps/cart/package.json: pad;"},
		"a member in Yarn's form":         {files{"package.json": `{"workspaces": {"packages": ["lib"]}}`, "lib/package.json": needsPad}, "of lib/package.json: pad;"},
		"no member":                       {files{"package.json": `{"workspaces": ["apps/*"]}`, "test/package.json": needsPad}, ""},
		"Django's front end":              {files{"package.json": needsPad, "manage.py": script, "requirements.txt": ""}, ""},
		"Laravel's front end":             {files{"package.json": needsPad, "artisan": script, "composer.json": "{}"}, ""},
		"a tool in Python":                {files{"package.json": needsPad, "docs/requirements.txt": ""}, ": pad;"},
		"no JSON":                         {files{"package.json": "{"}, ""},
		"a byte order mark":               {files{"package.json": "\ufeff" + needsPad + "\r\n"}, ": pad;"},
		"a control character":             {files{"package.json": `{"dependencies": {"a\u001b[2J": ""}}`}, "[2J;"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			var stderr strings.Builder
			out := output.New(io.Discard, &stderr, func(string) string { return "" }, time.Now)
			if _, err := upload.DigestOf(out, "cart", upload.PackPath(t.Context(), out, upload.Source{Path: writeFolder(t, c.files)})); err != nil {
				t.Fatal(err)
			}

			got := stderr.String()
			if !strings.Contains(got, c.want) || (got == "") != (c.want == "") || strings.Contains(got, "\x1b") {
				t.Errorf("it prints %q, want %q", got, c.want)
			}
		})
	}
}
