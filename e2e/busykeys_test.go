//go:build linux

package e2e_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// slowAndLooping is a program whose requests take 200 ms. A request for the key ping begins an endless loop with the key pong.
const slowAndLooping = `#!/usr/bin/env python3
import http.server, json, os, time

class Turns(http.server.BaseHTTPRequestHandler):
    def do_GET(self, reply=None):
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(json.dumps(reply).encode())

    def do_POST(self):
        turn = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if turn["kind"] == "request":
            time.sleep(0.2)
        to = {"ping": "pong", "pong": "ping"}.get(turn["key"])
        self.do_GET({"send": [{"to": to, "body": 1}] if to else []})

http.server.ThreadingHTTPServer((os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])), Turns).serve_forever()
`

// TestAnOperatorFindsBusyKeys overloads one key, and lets two others answer each other for ever.
func TestAnOperatorFindsBusyKeys(t *testing.T) {
	t.Parallel()
	full(t)
	needs(t, "python3")

	out := alone(t, within+devCluster+fmt.Sprintf("cat >bank.py <<'END'\n%sEND\n", slowAndLooping)+`
chmod +x bank.py
paceline deploy bank bank.py --shard-key path:1 --turns
until_ok curl -sf -X POST http://127.0.0.1:7780/ping
for _ in $(seq 15); do
  for _ in $(seq 200); do curl -s -o /dev/null -m 10 -X POST http://127.0.0.1:7780/secret || true; done &
done

has_finding() { paceline status | grep 'long queue'; }
until_ok has_finding
echo "<status>$(paceline status)</status>"
paceline durable list bank --busiest
echo "by turns:" $(paceline durable list bank --busiest --limit 2 -o name | sort)
echo "by waiting:" $(paceline durable list bank --busiest=waiting --limit 1 -o name)
paceline durable list bank --busiest=5 || true
paceline durable list bank --busiest --failing || true
`)
	t.Log(out)

	for _, want := range []string{
		"by turns: ping pong\n", "by waiting: secret\n", "paceline durable list bank --busiest=waiting",
		"--busiest must be turns or waiting", "--busiest cannot be combined with --failing",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q", want)
		}
	}
	if status := regexp.MustCompile(`(?s)<status>.*</status>`).FindString(out); strings.Contains(status, "secret") || strings.Contains(status, "no instance") {
		t.Error("the status names the key, or blames the instances")
	}
}
