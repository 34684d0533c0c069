//go:build linux

package e2e_test

import (
	"bytes"
	"debug/elf"
	"debug/gosym"
	"encoding/binary"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// storySource is both the web server and the database of the events. With a link, each request asks the database.
// A request for one of the paths under /fault gives the process a lasting fault. It also handles turns: a request
// starts the tasks in its body, and each task asks the database.
const storySource = `import http.client, http.server, json, os, random, resource, socket, socketserver, threading, time

env = os.environ.get
leaked = []
delay = float(env("DELAY", 0.05))  # so that a busy machine does not multiply the latency
workers = threading.Semaphore(int(env("WORKERS", 1000)))
fault = {}  # what /fault/NAME=NUMBER has set
kept = []

def resolver_answers():
    with socket.socket(type=socket.SOCK_DGRAM) as s:
        s.settimeout(10)  # as the C library's two attempts
        s.sendto(b"db.test", ("127.0.0.1", int(env("RESOLVER_PORT"))))
        try:
            return s.recv(64)
        except OSError:
            print("error: Temporary failure in name resolution", flush=True)

def database_answers(path="/"):
    if not env("DB_HOST"):
        return True
    if env("RESOLVER_PORT") and not resolver_answers():
        return False
    connection = http.client.HTTPConnection(env("DB_HOST"), int(env("DB_PORT")), timeout=int(env("DB_TIMEOUT", 5)))
    try:
        connection.request("GET", path)
        return connection.getresponse().status == 200
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()

def work():
    if "memory" in fault:
        kept.append(b"x" * int(fault["memory"]))
    if "files" in fault:
        resource.setrlimit(resource.RLIMIT_NOFILE, (int(fault["files"]),) * 2)
        kept.append(open(os.devnull))
    if random.random() < fault.get("errors", 0):
        return False
    with workers:
        time.sleep(fault.get("delay", delay))
        return (not leaked or can_open_files()) and database_answers()

def handle(turn):
    order = turn.get("body") or {}
    if turn["kind"] == "task":
        time.sleep(order.get("seconds", 0))
        return database_answers("/" + turn["id"]), {"result": "done"}
    turns = turn["values"].get("turns", 0) + 1
    reply = {"values": {"turns": turns}}
    if turn["kind"] == "request":
        reply.update(body=turns, tasks=order.get("tasks"))
    if turn["kind"] in ("open", "close"):
        reply.update(publish=[{"body": turn["kind"]}])
    time.sleep(delay)
    return True, reply

def open_files(count):
    files = []
    try:
        while len(files) < count:
            files.append(os.dup(1))
    except OSError:
        pass
    return files

def can_open_files():
    files = open_files(32)
    for f in files:
        os.close(f)
    return len(files) == 32

def leak():
    resource.setrlimit(resource.RLIMIT_NOFILE, (256, 256))
    leaked.extend(open_files(256))
    for _ in range(24):
        os.close(leaked.pop())

def fork():
    for _ in range(100):
        try:
            if os.fork() == 0:
                os.setsid()
                time.sleep(300)
                os._exit(0)
        except OSError:
            os._exit(3)

def exit_during_outage():
    while not os.path.exists(env("OUTAGE_FILE")):
        time.sleep(0.5)
    os._exit(1)

class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def respond(self, works, body=b""):
        self.send_response(200 if works else 500)
        self.send_header("Content-Length", len(body))
        self.send_header("Served-By", env("PACELINE_INSTANCE"))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        works, reply = handle(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.respond(works, json.dumps(reply).encode())

    def do_GET(self):
        global delay
        works = True
        if self.path == "/":
            works = work()
        if self.path == "/report":
            time.sleep(2)
        if self.path == "/healthz/database":
            works = database_answers()
        if self.path == "/fault/leak":
            leak()
        if self.path == "/fault/slow":
            delay = 20
        if self.path == "/fault/flood":
            os.write(1, b"".join(b"line %09d %s\n" % (k, b"x" * 981) for k in range(50000)))
        if self.path.startswith("/fault/") and "=" in self.path:
            name, number = self.path.removeprefix("/fault/").split("=")
            fault[name] = float(number)
        if self.path == "/fault/none":
            fault.clear()
            kept.clear()
        self.respond(works)
        if self.path == "/fault/fork":
            fork()

    def log_message(self, *args):
        pass

class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 128

    def handle_error(self, *args):  # such as a client that has left
        pass

if env("PASSWORD", "right") != "right" or os.path.exists(env("OUTAGE_FILE", "")):
    raise SystemExit("cannot start")
if env("OUTAGE_FILE"):
    threading.Thread(target=exit_during_outage, daemon=True).start()
while os.path.exists(env("HOLD_FILE", "")):
    time.sleep(0.2)
if env("DAEMON") and os.fork():
    os._exit(0)
Server((env("BIND") or env("PACELINE_ADDRESS"), int(env("PORT"))), Handler).serve_forever()
`

func (s *story) deploy(name string, flags ...string) {
	s.t.Helper()
	s.writeFile(name+".py", storySource)
	program := []string{"deploy", name, "--command", python, "--arg", "-S", "--arg", s.path(name + ".py")}
	s.cli(slices.Concat(program, []string{"--check-http", "/healthz", "--check-timeout", "3s", "--bake", "2s"}, flags)...)
}

// deployWeb deploys the service for the host web.test, with three instances unless the flags say otherwise.
func (s *story) deployWeb(flags ...string) {
	s.t.Helper()
	s.deploy("web", append([]string{"--route", "--min", "3"}, flags...)...)
}

// deployShop deploys web with a link to db, which is down while the file "outage" exists.
func (s *story) deployShop(flags ...string) {
	s.t.Helper()
	s.deploy("db", "--internal", "--env", "OUTAGE_FILE="+s.path("outage"))
	s.deployWeb(append([]string{"--link", "db"}, flags...)...)
}

// injure gives an instance of web one of the faults of storySource, and returns the instance.
func (s *story) injure(fault string) fsm.Instance {
	s.t.Helper()
	victim := s.active("web")[0]
	s.setFault(victim, fault)
	return victim
}

// setFault gives an instance one of the faults of storySource.
func (s *story) setFault(victim fsm.Instance, fault string) {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, "http://"+victim.Address+"/fault/"+fault, nil)
	must(s.t, err)
	req.Close = true

	resp, err := s.nodes[0].http.Do(req)
	must(s.t, err)
	must(s.t, resp.Body.Close())
}

// slowSyncs delays each sync of a node's agent.
func (n *node) slowSyncs(delay time.Duration) (heal func()) {
	const calls = "fsync,fdatasync"
	inject := fmt.Sprintf("inject=%s:delay_enter=%d", calls, delay.Microseconds())
	tracer := n.f.host.Start("strace", exec.Command("strace", "-f", "-qq", "-o", os.DevNull, "-e", "trace="+calls, "-e", inject, "-p", fmt.Sprint(n.process.Pid())))
	return func() { must(n.f.t, tracer.Stop(exitDeadline)) }
}

// binaryWithClockAhead returns a copy of the binary under test in which time.Now is ahead. Linux has no namespace for
// the wall clock, and Go does not read it through libc. So the copy has another value for the epoch in that function.
func (f *fleet) binaryWithClockAhead(ahead time.Duration) string {
	f.t.Helper()
	if runtime.GOARCH != "amd64" {
		f.t.Skip("needs amd64")
	}

	program, err := os.ReadFile(os.Getenv(binEnv))
	must(f.t, err)
	file, err := elf.NewFile(bytes.NewReader(program))
	must(f.t, err)
	text := file.Section(".text")
	lines, err := file.Section(".gopclntab").Data()
	must(f.t, err)
	table, err := gosym.NewTable(nil, gosym.NewLineTable(lines, text.Addr))
	must(f.t, err)

	now := table.LookupFunc("time.Now")
	code := program[now.Entry-text.Addr+text.Offset:][:now.End-now.Entry]
	const epoch = 2682288000 // the seconds from 1885, where Go's wall clock begins, to 1970
	at := bytes.Index(code, binary.LittleEndian.AppendUint32(nil, epoch))
	if at < 0 {
		f.t.Fatal("time.Now of this version of Go does not contain the epoch")
	}
	binary.LittleEndian.PutUint32(code[at:], uint32(epoch+int64(ahead.Seconds())))

	must(f.t, os.WriteFile(f.path("paceline-ahead"), program, 0o755))
	return f.path("paceline-ahead")
}

// joinByNames makes the nodes join each other by host names, which only the fleet's file "hosts" resolves. Their name
// server is a closed port of the first node.
func (f *fleet) joinByNames() (hosts string) {
	f.t.Helper()
	var names []string
	for _, n := range f.nodes {
		hosts += fmt.Sprintf("%s %s.test\n", n.ip, n.name)
		names = append(names, strings.Replace(n.gossip(), n.ip, n.name+".test", 1))
	}
	f.writeFile("hosts", hosts)
	f.writeFile("resolv.conf", "nameserver "+f.nodes[0].ip+"\n")

	const mounts = `mount --bind "$0/hosts" /etc/hosts && mount --bind "$0/resolv.conf" /etc/resolv.conf && exec "$@"`
	for _, n := range f.nodes {
		argv := append(n.args(), pythonFlags(f.t)...)
		argv[slices.Index(argv, "--join")+1] = strings.Join(names, ",")
		n.argv = argv
		n.under = []string{"unshare", "--mount", "--propagation", "private", "sh", "-c", mounts, f.dir}
	}
	return hosts
}

// processesOf counts the processes of each instance that the fleet's nodes have launched for a group.
func (f *fleet) processesOf(group string) map[string]int {
	count := map[string]int{}
	for _, p := range processes(f.t) {
		if id := p.env["PACELINE_INSTANCE"]; p.env["PACELINE_GROUP"] == group && f.owns(id) {
			count[id]++
		}
	}
	return count
}
