package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

// A prune keeps what a file beside web.yaml defines: it reads that file, or it refuses.
func TestPruneBesideOtherFiles(t *testing.T) {
	const web, db = "{kind: template, name: web, command: '@sample'}\n", "kind: template\nname: db\ncommand: '@sample'\n"
	const refused, kept, deleted = exit.Usage, exit.OK, exit.Differs

	run := emptyCluster(t)
	if code, out := run([]byte(web+"---\n"+db), "apply", "-f", "-"); code != exit.OK {
		t.Fatal(out)
	}

	for _, c := range []struct {
		name, text string
		want       int
	}{
		{"db.ymal", db, refused},
		{"db", db, refused},
		{"db.disabled", db, refused},
		{".db.yaml", "# caf\xe9\n" + db, refused},
		{"db.yaml.bak", strings.Join(strings.Split(db, ""), "\x00") + "\x00", refused},
		{"db.yaml.txt", db + "# " + strings.Repeat("long ", 300_000), refused},
		{"web_BACKUP_4711.yaml", db, refused},
		{"db_BACKUP_2026.yaml", db, kept},
		{".db.yaml.swp", "b0VIM 9.1\x00\x00\n" + db, deleted},
		{"README.md", db, deleted},
		{"make.sh", "cat <<END\n" + db + "END\n", deleted},
		{"log.txt", strings.Repeat("long ", 300_000), deleted},
	} {
		dir := t.TempDir()
		for name, text := range map[string]string{"web.yaml": web, c.name: c.text} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		code, out := run(nil, "plan", "-f", dir, "--prune")
		if code != c.want || strings.Contains(out, "cannot prune") != (c.want == refused) {
			t.Errorf("%s: got exit code %d, want %d:\n%s", c.name, code, c.want, out)
		}
	}
}
