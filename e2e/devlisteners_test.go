//go:build linux

package e2e_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// storyServer publishes each request's path, and starts a task. That task ends only once a file exists.
const storyServer = `#!/usr/bin/env python3
import json, os, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
VERSION = "v0"
class Story(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        turn = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response_only(200)
        self.end_headers()
        if turn["kind"] == "task":
            self.wfile.write(b'{"progress": "Once"}\n')
            while not os.path.exists("../finish"):
                time.sleep(0.02)
        self.wfile.write(json.dumps({
            "open": {"text": "welcome"},
            "request": {"publish": [{"text": VERSION}], "tasks": [{"name": "tell"}] if turn["query"] else []},
            "task": {"result": "the end"},
            "result": {"publish": [{"body": turn.get("result")}]},
            "close": {},
        }[turn["kind"]]).encode())
ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Story).serve_forever()
`

const storySettings = `kind: template
name: story
artifact: .
command: server.py
turns: true
handles: [listeners, tasks]
---
kind: group
name: story
template: story
service:
  hosts: [story.example.com]
  routeByShard: {durable: true, key: "path:1"}
`

// TestDevKeepsListenersThroughASave also follows the listener through the commands and the metrics.
func TestDevKeepsListenersThroughASave(t *testing.T) {
	t.Parallel()
	tier.RequireProgram(t, "python3")
	alone(t, devTools+"mkdir story; cat > story/server.py <<'END'\n"+storyServer+"END\ncat > story/paceline.yaml <<'END'\n"+storySettings+`END
chmod +x story/server.py
dev ./story
hears() { for _ in $(seq 900); do grep -qsF -- "$1" heard && return; sleep 0.1; done; cat heard; return 1; }
events='Accept: text/event-stream'
has "$(get /lobby -H "$events" -H 'Origin: http://other.example.com')" '*origin http://other.example.com may not* 403'
curl -sN localhost:7780/lobby -H "$events" -H 'Origin: http://localhost:7780' >heard & listener=$!
hears 'data: welcome'
has "$(paceline durable get story lobby -o json)" '*"listeners": 1*'
has "$(curl -s localhost:7700/metrics)" '*paceline_listeners_open{group="story"} 1*'

sed -i s/v0/v1/ story/server.py
get '/lobby?tell' -X POST
hears 'data: v1'
hears 'data: {"name":"tell","attempt":1,"number":1,"progress":"Once"}'
touch finish
hears 'data: "the end"'
shows 'turn lobby: result of task tell → 200; published "the end"'

has "$(paceline durable cancel story lobby 2>&1)" '*no alarm*durable cancel-tasks*'

kill $listener
shows '(client) → 200; no change'
for _ in $(seq 900); do # a turn is shown before it is counted
	[[ $(curl -s localhost:7700/metrics) == *'kind="close",result="committed"} 1'* ]] && break
	sleep 0.1
done
has "$(curl -s localhost:7700/metrics)" '*paceline_listeners_closed_total{group="story",reason="client"} 1*kind="close",result="committed"} 1*'
end`)
}
