//go:build linux

package e2e_test

import (
	"strings"
	"testing"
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
	f, file := composeNode(t, dayFile)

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
		{"exec|db|/bin/sh|-c|test ! -e /data/row && echo empty", "empty"},
	} {
		args := append([]string{"--endpoint", f.nodes[0].api(), "compose", "-f", file}, strings.Split(step.args, "|")...)
		out, code := paceline(t.Context(), args...)
		if code != 0 || !strings.Contains(out, step.prints) {
			t.Fatalf("compose %s: exit code %d; want %q in:\n%s", step.args, code, step.prints, out)
		}
	}
}
