//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// slowStarter is a web server that takes 5 s to start.
const slowStarter = `
import http.server, os, time
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()
time.sleep(5)
http.server.ThreadingHTTPServer((os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])), Handler).serve_forever()
`

// echoDatabase echoes lines over TCP.
const echoDatabase = `
import os, socketserver
class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            self.wfile.write(line)
socketserver.ThreadingTCPServer((os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])), Handler).serve_forever()
`

// databaseClient is a web server that queries the database through its node's proxy for each request.
const databaseClient = `
import http.server, os, socket
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        try:
            with socket.create_connection((os.environ["PACELINE_ADDRESS"], 15432)) as db:
                db.sendall(b"?\n")
                status = 200 if db.recv(1) else 500
        except OSError:
            status = 500
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()
http.server.ThreadingHTTPServer((os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])), Handler).serve_forever()
`

// deployPython deploys a Python program, and returns the node of one of its instances.
func (f *fleet) deployPython(name, program string, flags ...string) (node string) {
	f.t.Helper()
	f.cli(append([]string{"deploy", name, "--command", python, "--arg", "-c", "--arg", program}, flags...)...)
	list, err := f.any().ListInstances(f.t.Context())
	must(f.t, err)
	for _, i := range list.Items {
		if i.Group == name && i.Serves() {
			return i.Node
		}
	}
	f.t.Fatalf("group %s has no instance after its deploy", name)
	return ""
}

// withoutFailures runs an operation while each of the nodes gets requests, none of which may fail.
func (f *fleet) withoutFailures(nodes []*node, request func(context.Context, *node) error, operation func()) {
	f.t.Helper()
	var sent, failed atomic.Int64
	var wg sync.WaitGroup
	running, stop := context.WithCancel(f.t.Context())
	for _, n := range nodes {
		wg.Go(func() {
			tick := time.NewTicker(opPause)
			defer tick.Stop()
			for ; running.Err() == nil; <-tick.C {
				ctx, cancel := n.ctx(opDeadline)
				err := request(ctx, n)
				cancel()
				sent.Add(1)
				if err != nil && failed.Add(1) <= maxTexts {
					f.t.Errorf("a request to %s failed: %v", n.name, err)
				}
			}
		})
	}
	defer func() {
		stop()
		wg.Wait()
		f.t.Logf("%d of %d requests failed", failed.Load(), sent.Load())
	}()
	operation()
}

// getOK requests a path at a node's proxy, and wants 200.
func getOK(path string) func(context.Context, *node) error {
	return func(ctx context.Context, n *node) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.traffic()+path, nil)
		if err != nil {
			return err
		}
		resp, err := n.http.Do(req)
		if err != nil {
			return err
		}
		body, err := readAll(resp.Body, nil)
		if err == nil && resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s %s", resp.Status, body)
		}
		return err
	}
}

// awaitNodeState waits until the other nodes see a node in a state.
func (f *fleet) awaitNodeState(n *node, state fsm.NodeState) {
	f.t.Helper()
	c := f.client(f.others(n)...)
	eventually(f.t, settleDeadline, fmt.Sprintf("%s is %s", n.name, state), func() error {
		row, err := c.GetNode(f.t.Context(), n.name)
		if err == nil && row.State != state {
			return fmt.Errorf("it is %s", row.State)
		}
		return err
	})
}

// TestMaintenance drains, reboots and undrains each node in turn. The only instance of a group takes 5 s to start.
func TestMaintenance(t *testing.T) {
	full(t)
	needs(t, python)
	f := running(t, 3, "--allow", python)
	// With next to no queue, a request fails if the group has no healthy instance for a moment.
	f.deployPython("web", slowStarter, "--route", "--check-http", "/")
	g, err := f.any().GetGroup(t.Context(), "web")
	must(t, err)
	g.Service.Timeouts.Queue = fsm.Duration(10 * time.Millisecond)
	_, err = f.any().PutGroup(t.Context(), *g)
	must(t, err)
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 16})

	for _, n := range f.nodes {
		f.withoutFailures(f.others(n), getOK("/"), func() {
			f.cli("node", "drain", n.name, "--wait=80s")
			f.settled("orders", 3) // it keeps its replicas
			n.kill()
			n.endInstances()
			f.awaitNodeState(n, fsm.NodeStateDown)

			n.start()
			f.whole()
			f.awaitNodeState(n, fsm.NodeStateDraining)
			f.cli("node", "undrain", n.name)
			f.settled("orders", 3)
		})
	}

	last := f.nodes[2]
	f.withoutFailures(f.others(last), getOK("/"), func() {
		f.cli("node", "drain", last.name, "--wait=80s")
		f.cli("node", "leave", last.name)
		last.gone()
	})
	f.nodes = f.others(last)

	out, code := paceline(t.Context(), "node", "drain", "n2", "--wait=80s", "--endpoint", f.nodes[0].api())
	if code != 3 || !strings.Contains(out, "paceline keyspace update orders --replicas 1 --min-in-sync 1") {
		t.Fatalf("a drain that cannot finish: exit status %d: %s", code, out)
	}
	f.cli("keyspace", "update", "orders", "--replicas", "1", "--min-in-sync", "1")
	f.cli("node", "drain", "n2", "--wait=80s")
}

// TestStopWithAnOpenTunnel restarts a node that has a tunnel open, and whose instance reaches a database through it.
func TestStopWithAnOpenTunnel(t *testing.T) {
	full(t)
	needs(t, python)
	f := running(t, 3, "--allow", python, "--dns-addr", "on")
	database := f.deployPython("db", echoDatabase, "--listen", "15432/tcp", "--route=false")
	f.deployPython("web", databaseClient, "--route", "--min", "3")
	n := f.nodes[0]
	if n.name == database {
		n = f.nodes[1]
	}
	ready := getOK("/.well-known/paceline/ready")
	eventually(t, settleDeadline, "a passing readiness check", func() error { return ready(t.Context(), n) })

	tunnel, err := net.Dial("tcp", n.ip+":15432")
	must(t, err)
	defer tunnel.Close() //nolint:errcheck // the node closes it
	_, err = io.WriteString(tunnel, "\n")
	must(t, err)
	_, err = tunnel.Read(make([]byte, 1))
	must(t, err)

	f.withoutFailures(f.others(n), getOK("/"), func() {
		n.signal(syscall.SIGTERM)
		eventually(t, settleDeadline, "a failing readiness check", func() error {
			err := ready(t.Context(), n)
			if err == nil || !strings.Contains(err.Error(), "503") {
				return fmt.Errorf("the check gave: %v", err)
			}
			return nil
		})
		if code := n.gone(); code != 0 {
			t.Errorf("exit status %d: %s", code, n.tail(5))
		}
		n.start()
		f.whole()
	})

	log, err := os.ReadFile(n.log())
	must(t, err)
	if strings.Contains(string(log), "did not finish in time") {
		t.Errorf("the node waited for the tunnel:\n%s", log)
	}
}
