//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

const dayFile = `
name: day
services:
  db:
    image: %[1]s
    init: true
    command: [/bin/sh, -c, "echo db is up; exec /bin/sleep 3600"]
    healthcheck: {test: [CMD, /bin/sleep, "0"], interval: 200ms}
    volumes: [data:/data]
    ulimits: {nofile: {soft: 888, hard: 888}}
    x-paceline: {group: {update: {bake: 100ms}}}
  tool:
    image: %[1]s
    profiles: [tools]
    entrypoint: [/bin/sh, -c]
    tmpfs: [/data]
volumes: {data: }
`

func TestComposeVerbsKeepTheDataThroughADay(t *testing.T) {
	full(t)
	needs(t, "docker", "ldd")
	if err := exec.Command("docker", "info").Run(); err != nil {
		t.Skipf("no Docker engine answers: %v", err)
	}

	file := filepath.Join(t.TempDir(), "compose.yaml")
	must(t, os.WriteFile(file, fmt.Appendf(nil, dayFile, serveImage(t)), 0o600))
	f := running(t, 1, "--docker", "--trust-deployers")
	owner := ownerFilter(f.nodes[0])
	t.Cleanup(func() {
		f.shutDown()
		harness.RemoveContainers(t, owner)
	})

	for _, step := range []struct{ args, prints string }{
		{"up|-d", "created"},
		{"exec|-T|db|/bin/sh|-c|echo kept >/data/row; ulimit -Hn", "888"},
		{"logs", "| db is up"},
		{"run|--rm|tool|echo $((6*7))", "42"},
		{"stop", "db stopped"},
		{"start|db", "db started"},
		{"down", "volume day-db/data is kept"},
		{"up|-d|db", "created"},
		{"exec|db|/bin/cat|/data/row", "kept"},
		{"down|-v|--yes", "1 volume deleted"},
		{"up|--wait", "created"},
		{"exec|db|/bin/sh|-c|test -e /data/row || echo empty", "empty"},
	} {
		args := append([]string{"--endpoint", f.nodes[0].api(), "compose", "-f", file}, strings.Split(step.args, "|")...)
		out, code := paceline(t.Context(), args...)
		if code != 0 || !strings.Contains(out, step.prints) {
			t.Fatalf("compose %s: exit code %d; want %q in:\n%s", step.args, code, step.prints, out)
		}
	}
}
