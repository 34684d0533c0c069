//go:build linux

package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// notesServer replaces its file if it cannot read it, as many small programs do.
const notesServer = `
import http.server, os
path = os.environ["PACELINE_VOLUMES"] + "/data/notes"
if not os.path.exists(path):
    open(path, "w").write("one, two, three")
elif open(path).read().startswith("v2:"):
    open(path, "w").write("")
http.server.HTTPServer((os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])), http.server.BaseHTTPRequestHandler).serve_forever()
`

// notesConverter converts the file of notesServer, and then fails.
const notesConverter = `
import os
path = os.environ["PACELINE_VOLUMES"] + "/data/notes"
text = open(path).read()
if not text.startswith("v2:"):
    open(path, "w").write("v2:" + text)
os.environ["SMTP_HOST"]
`

func TestOldVersionStaysOffConvertedFiles(t *testing.T) {
	t.Parallel()
	inCI(t)
	tier.RequireProgram(t, python)
	f := running(t, 1, "--allow", python)
	f.deployPython("db", notesServer, "--volume", "data", "--check", "tcp", "--bake", "1s")

	for _, c := range []struct{ program, says, notes string }{
		{"exit(3)", "rolled back to v1", "one, two, three"},
		{notesConverter, "files changed while db v3 ran", "v2:one, two, three"},
	} {
		out, code := paceline(t.Context(), "deploy", "db", "--arg", "-c", "--arg", c.program, "--endpoint", f.nodes[0].api())
		if code != 1 || !strings.Contains(out, c.says) {
			t.Fatalf("the deploy exits with %d, want 1 and %q: %s", code, c.says, out)
		}

		notes, err := os.ReadFile(filepath.Join(f.nodes[0].dir, "volumes", "mounts", "db", "data", "notes"))
		if err != nil || string(notes) != c.notes {
			t.Fatalf("the volume has %q, want %q: %v", notes, c.notes, err)
		}
	}

	f.cli("group", "rollback", "db")
	if i := f.volumeUser(""); i.Version != 1 {
		t.Errorf("after the rollback, version %d serves", i.Version)
	}
}
