//go:build linux

package e2e_test

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// watchfulProgram notes each run of a task in the file "runs", as "KEY ATTEMPT INSTANCE". A task whose body is "wait" then
// waits for the file "open", and notes "KEY closed" if its connection closes first. A POST's body is its reply.
const watchfulProgram = `
import http.server, json, os, select, socketserver
HERE = os.path.dirname(__file__)

def note(*words):
    with open(HERE + "/runs", "a") as runs:
        runs.write(" ".join(map(str, words)) + "\n")

def handle(turn, connection):
    if turn["kind"] == "result":
        return {"values": {"outcome": turn["result"] or turn["error"]}}
    if turn["kind"] != "task":
        return turn["body"] or {"body": turn["values"]}

    note(turn["key"], turn["attempt"], os.environ["PACELINE_INSTANCE"])
    while turn["body"] == "wait" and not os.path.exists(HERE + "/open"):
        if select.select([connection], [], [], 0.1)[0]:
            note(turn["key"], "closed")
            break
    return {"result": "paid"}

class Turns(http.server.BaseHTTPRequestHandler):
    def do_GET(self, reply=b""):
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)

    def do_POST(self):
        turn = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.do_GET(json.dumps(handle(turn, self.connection)).encode())

class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 128

Server((os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])), Turns).serve_forever()
`

// waitingTask has one attempt, and a timeout that no test outlasts.
const waitingTask = `{"tasks": [{"name": "charge", "body": "wait", "attempts": 1, "timeout": 3600}]}`

// startWatchful starts three nodes whose group "app" runs watchfulProgram.
func startWatchful(t *testing.T, size int, template string) gated {
	tier.RequireProgram(t, python)
	s := install(t, 3)
	s.reachesNewestLevel()

	must(t, os.Chmod(s.write("programs/runs", ""), 0o666))
	program := s.write("programs/main.py", "#!"+python+watchfulProgram)
	route := "routeByShard: {key: 'path:2', durable: true, alarms: {timeout: 5s}}"
	s.deploy("app", "turns: true, handles: [tasks], command: "+program+", "+template, size, route)
	s.settled("app-data", 3)
	return gated{s}
}

// awaitFirstAttemptElsewhere waits until a key's task has begun at none of some instances, still as its first attempt.
func (g gated) awaitFirstAttemptElsewhere(key string, instances []string) {
	g.t.Helper()
	eventually(g.t, 8*settleDeadline, "the first attempt of "+key+" at a new instance", func() error {
		runs := g.runs()
		for _, run := range runs {
			if instance, isFirst := strings.CutPrefix(run, key+" 1 "); isFirst && !slices.Contains(instances, instance) {
				return nil
			}
		}
		return fmt.Errorf("the runs are %q", runs)
	})
}

// awaitOutcome waits until a key has got its task's result or error.
func (g gated) awaitOutcome(key, want string) {
	g.t.Helper()
	eventually(g.t, 4*settleDeadline, "the outcome "+want+" of "+key, func() error {
		status, text, err := askApp(g.installation, http.MethodGet, "/keys/"+key, "")
		if !strings.Contains(text, `"`+want+`"`) {
			return fmt.Errorf("status %d: %s, %v", status, text, err)
		}
		return nil
	})
}

func TestCheckoutLosesNoAttemptToADeploy(t *testing.T) {
	t.Parallel()
	full(t)
	g := startWatchful(t, 2, "stop: {drain: 5s, timeout: 1s}, "+patientCheck)
	g.run("group", "update", "app", "--task-concurrency", "16")
	keys := strings.Fields("a b c d e f g h")
	for _, key := range keys {
		g.post(key, waitingTask)
	}
	g.awaitRuns(len(keys))

	old := g.ids("app")
	g.run("deploy", "app", "--env", "VERSION=2", "--detach")
	for _, key := range keys {
		g.awaitFirstAttemptElsewhere(key, old)
	}

	g.write("programs/open", "")
	for _, key := range keys {
		g.awaitOutcome(key, "paid")
	}
}

// The long drain would take an hour. No request reaches the frozen owner, so only its health check shows that it hangs.
func TestCheckoutLeavesAHungOwnerWithoutTheLongDrain(t *testing.T) {
	t.Parallel()
	full(t)
	g := startWatchful(t, 1, "stop: {drain: 1h, timeout: 1s}, healthCheck: {type: http, path: /healthz, timeout: 5s}")
	g.post("a", waitingTask)
	g.awaitRuns(1)

	old := g.ids("app")
	must(t, syscall.Kill(g.pids("app")[old[0]], syscall.SIGSTOP))
	g.awaitFirstAttemptElsewhere("a", old)

	g.write("programs/open", "")
	g.awaitOutcome("a", "paid")
}

// The two tasks fill the instance's slots, so a third runs only once cancelling has freed one.
func TestCheckoutClosesTheConnectionOfACancelledTask(t *testing.T) {
	t.Parallel()
	full(t)
	g := startWatchful(t, 1, patientCheck)
	g.post("a", waitingTask)
	g.post("b", waitingTask)
	g.awaitRuns(2)

	g.post("a", `{"cancel": ["charge"]}`)
	g.run("durable", "cancel-tasks", "app", "b", "--all")
	eventually(t, settleDeadline, "the end of both connections", func() error {
		if runs := g.runs(); !slices.Contains(runs, "a closed") || !slices.Contains(runs, "b closed") {
			return fmt.Errorf("the runs are %q", runs)
		}
		return nil
	})

	g.post("c", `{"tasks": [{"body": "quick"}]}`)
	g.awaitOutcome("a", "cancelled")
	g.awaitOutcome("b", "cancelled")
	g.awaitOutcome("c", "paid")
}
