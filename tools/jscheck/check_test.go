// Package jscheck_test runs check.sh on small repositories with planted violations.
package jscheck_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const (
	script     = "tools/jscheck/check.sh"
	exemptList = "tools/jscheck/exempt.txt"

	lintError = "export const same = 1 + 1 == 2\n"
	typeError = "/** @type {number} */\nexport const size = 'three'\n"
)

// repo is a git repository with the checker and one exempt file, old.js, that breaks both checks.
type repo struct {
	*testing.T
	dir    string
	header string // of the list of exemptions
}

func newRepo(t *testing.T) repo {
	if exec.Command("./check.sh", "--installed").Run() != nil {
		t.Skip("needs the programs eslint and tsc; on Debian: apt-get install eslint node-typescript")
	}

	r := repo{T: t, dir: t.TempDir()}
	if err := os.CopyFS(filepath.Join(r.dir, "tools/jscheck"), os.DirFS(".")); err != nil {
		t.Fatal(err)
	}

	r.git("init")
	r.write("old.js", lintError+typeError)
	r.commit("old.js")

	r.header = "# commit " + r.git("rev-parse", "HEAD")
	r.exempt("old.js")
	r.commit(exemptList)
	return r
}

func (r repo) command(name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(r.Context(), name, args...)
	cmd.Dir = r.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")} // no git configuration, and no GIT_DIR of a hook
	return cmd
}

func (r repo) git(args ...string) string {
	r.Helper()

	out, err := r.command("git", args...).CombinedOutput()
	if err != nil {
		r.Fatalf("git %s: %v: %s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (r repo) commit(name string) {
	r.git("add", name)
	r.git("-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-m", name)
}

func (r repo) write(name, text string) {
	r.Helper()

	path := filepath.Join(r.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		r.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		r.Fatal(err)
	}
}

func (r repo) exempt(names ...string) {
	r.write(exemptList, r.header+"\n"+strings.Join(names, "\n")+"\n")
}

// expect runs the checker, whose output must match want.
func (r repo) expect(passes bool, want string) {
	r.Helper()

	out, err := r.command(filepath.Join(r.dir, script)).CombinedOutput()
	if (err == nil) != passes || !regexp.MustCompile(want).Match(out) {
		r.Errorf("got error %v, want passes=%t and output matching %q:\n%s", err, passes, want, out)
	}
}

func TestNewFile(t *testing.T) {
	const importsOld = "import { size } from './old.js'\n"

	for name, c := range map[string]struct {
		file, source string
		passes       bool
		want         string
	}{
		"imports an exempt file": {"new.js", importsOld + "export const list = [size ?? 0].toSorted()\n", true, "1 linted, 1 type-checked, 1 exempt"},
		"misuses an exempt file": {"new.js", importsOld + "size.trim()\n", false, `new.js\(2,.*TS2339`},
		"lint error":             {"new.js", lintError, false, `new.js:1:.*eqeqeq`},
		"type error":             {"new.js", typeError, false, `new.js\(2,.*TS2322`},
		"untyped parameter":      {"new.js", "export const twice = n => 2 * n\n", false, `new.js\(1,.*TS7006`},
		"lint error in a test":   {"testdata/new.js", lintError, false, `testdata/new.js:1:.*eqeqeq`},
		"type error in a test":   {"testdata/new.js", typeError, true, "1 linted, 0 type-checked"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRepo(t)
			r.write(c.file, c.source)
			r.expect(c.passes, c.want)
		})
	}
}

func TestExemptionsOnlyShrink(t *testing.T) {
	t.Run("new file", func(t *testing.T) {
		r := newRepo(t)
		r.write("new.js", lintError)
		r.exempt("new.js", "old.js")
		r.expect(false, "new.js is new")
	})

	t.Run("deleted file", func(t *testing.T) {
		r := newRepo(t)
		r.git("rm", "old.js")
		r.expect(false, "old.js does not exist")

		r.exempt()
		r.expect(true, "0 exempt")
	})

	t.Run("returning file", func(t *testing.T) {
		r := newRepo(t)
		r.exempt()
		r.commit(exemptList)
		r.exempt("old.js")
		r.expect(false, "old.js was removed from the list")
	})
}
