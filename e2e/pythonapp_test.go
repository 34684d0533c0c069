//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// pythonSource is a server that knows nothing of Paceline. The path of a request selects a fault.
const pythonSource = `import http.server, os, socketserver, time

class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        if self.path == "/hang":
            time.sleep(20)
        if self.path == "/leak":
            leak = [b"x" * (1 << 20) for _ in range(256)]
        if self.path == "/crash":
            os._exit(1)
        self.send_response(500 if self.path == "/error" else 200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *args):
        pass

class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 128

Server((os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])), Handler).serve_forever()
`

// pythonFlags returns the flags with which nodes run [fleet.putPython]'s template on a busy machine.
func pythonFlags(t testing.TB) []string {
	t.Helper()
	tier.RequireProgram(t, python)
	return []string{"--profile", "wan", "--allow", python}
}

// putPython writes a template that runs pythonSource.
func (f *fleet) putPython(name string) {
	f.t.Helper()
	source := filepath.Join(f.dir, name+".py")
	must(f.t, os.WriteFile(source, []byte(pythonSource), 0o644))

	template := steady()
	template.Name = name
	template.Command = python
	template.Args = []string{"-S", source}
	template.HealthCheck.Interval = fsm.Duration(time.Second)
	_, err := f.any().PutTemplate(f.t.Context(), template)
	must(f.t, err)
}

// request sends a request for a host to the node's proxy, and fails unless the response is 200.
func (n *node) request(ctx context.Context, host, path string) error {
	ctx, cancel := context.WithTimeout(ctx, settleDeadline)
	defer cancel()

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.traffic()+path, nil)
	if err != nil {
		return err
	}
	req.Host = host

	resp, err := n.http.Do(req)
	if err != nil {
		return err
	}
	body, err := readAll(resp.Body, nil)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s responded %s: %s", n.name, resp.Status, body)
	}
	return err
}

// notified creates a notifier, and returns its receiver once a test message has arrived there.
func (f *fleet) notified() *webhookReceiver {
	f.t.Helper()
	receiver := &webhookReceiver{}
	server := httptest.NewServer(receiver)
	f.t.Cleanup(server.Close)

	c := f.any()
	for _, secret := range []string{"hook", "watchdog"} {
		_, err := c.PutSecret(f.t.Context(), secret, []byte(server.URL+"/"+secret))
		must(f.t, err)
	}
	_, err := c.PutNotifier(f.t.Context(), fsm.Notifier{Name: "ops", URLSecret: "hook", HeartbeatURLSecret: "watchdog"})
	must(f.t, err)

	f.cli("notifier", "test", "ops")
	return receiver
}

// events returns what the receiver has accepted, without test messages.
func (r *webhookReceiver) events() []client.NotifierEvent {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.accepted), func(e client.NotifierEvent) bool { return e.Type == "test" })
}
