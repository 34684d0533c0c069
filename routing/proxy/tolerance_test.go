package proxy_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// oddResponse is a malformed response, and the status and body that the client gets; "" if it is refused.
type oddResponse struct{ name, bytes, want string }

func oddResponses() []oddResponse {
	const (
		line    = "HTTP/1.1 200 OK\r\n"
		length  = "Content-Length: 5\r\n"
		chunked = "Transfer-Encoding: chunked\r\n"
		body    = length + "\r\nhello"
		chunks  = "\r\n5\r\nhello\r\n0\r\n\r\n"
		hello   = "200 hello"
	)
	return []oddResponse{
		{"204 with a body", "HTTP/1.1 204 No Content\r\n" + body, "204 "},
		{"204 with a length", "HTTP/1.1 204 No Content\r\n" + length + "\r\n", "204 "},
		{"204 with chunks", "HTTP/1.1 204 No Content\r\n" + chunked + chunks, "204 "},
		{"304 with both framings", "HTTP/1.1 304 Not Modified\r\n" + length + chunked + "\r\n", "304 "},
		{"equal lengths", line + length + body, hello},
		{"list of equal lengths", line + "Content-Length: 5, 05\r\n\r\nhello", hello},
		{"long length", line + "Content-Length: 00000000000000000000005\r\n\r\nhello", hello},
		{"length and chunks", line + "Content-Length: 2\r\n" + chunked + chunks, hello},
		{"chunks in HTTP/1.0", "HTTP/1.0 200 OK\r\n" + chunked + chunks, hello},
		{"tab before chunked", line + "Transfer-Encoding:\tchunked\r\n" + chunks, hello},
		{"bare LF", "HTTP/1.1 200\nContent-Length: 5\n\nhello", hello},
		{"status 600", "HTTP/1.1 600 Custom\r\n" + body, "600 hello"},
		{"status 999", "HTTP/1.1 999 Denied\r\n" + body, "999 hello"},
		{"spaces in the status line", "HTTP/1.1  200  OK\r\n" + body, hello},
		{"later version", "HTTP/1.2 200 OK\r\n" + body, hello},
		{"control in the reason", "HTTP/1.1 200 O\x01K\r\n" + body, hello},
		{"control in a value", line + "A: b\x01c\r\n" + body, hello},
		{"two upgrades", line + "Upgrade: h2\r\nUpgrade: h2c\r\n" + body, hello},
		{"Connection names the length", line + "Connection: content-length\r\n" + body, hello},
		{"malformed Connection", line + "Connection: keep-alive; a=1\r\n" + body, hello},
		{"Trailer names the length", line + "Trailer: Content-Length\r\n" + body, hello},
		{"spaces after a chunk size", line + chunked + "\r\n5  \r\nhello\r\n0 ;a\r\n\r\n", hello},
		{"bare LF in chunks", line + chunked + "\r\n5\nhello\n0\n\n", hello},
		{"long chunk size", line + chunked + "\r\n000000000000000000005\r\nhello\r\n0\r\n\r\n", hello},
		{"long chunk extension", line + chunked + "\r\n5;" + strings.Repeat("a", 900) + "\r\nhello\r\n0\r\n\r\n", hello},
		{"length as a trailer", line + chunked + "\r\n5\r\nhello\r\n0\r\n" + length + "\r\n", hello},

		{"different lengths", line + "Content-Length: 4\r\n" + body, ""},
		{"signed length", line + "Content-Length: +5\r\n\r\nhello", ""},
		{"chunked twice", line + chunked + chunked + chunks, ""},
		{"identity", line + "Transfer-Encoding: identity\r\n\r\nhello", ""},
		{"folded line", line + "A: b\r\n c\r\n" + body, ""},
		{"space before the colon", line + "A : b\r\n" + body, ""},
		{"no colon", line + "Ab\r\n" + body, ""},
		{"bare CR", line + "A: b\rc\r\n" + body, ""},
		{"NUL", line + "A: b\x00c\r\n" + body, ""},
		{"text after a chunk size", line + chunked + "\r\n5 x\r\nhello\r\n0\r\n\r\n", ""},
	}
}

// serveOdd responds to /N with the Nth odd response, and counts the requests.
func serveOdd(requests *atomic.Int64) func(*rawConn) {
	return func(c *rawConn) {
		var n int
		_, err := fmt.Sscanf(c.head(), "DELETE /%d ", &n)
		if err == nil {
			requests.Add(1)
			c.say(oddResponses()[n].bytes)
		}
	}
}

// statusAndBody is "" for a response that a proxy has refused or cut off.
func statusAndBody(resp *http.Response, err error) string {
	if err != nil {
		return ""
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode == http.StatusBadGateway {
		return ""
	}
	return fmt.Sprint(resp.StatusCode, " ", string(body))
}

// neverEjected is a service whose instances stay in use whatever they send.
var neverEjected = fsm.Service{Health: fsm.ServiceHealth{ConsecutiveFailures: 1000}}

func TestOddResponses(t *testing.T) {
	eachProtocol(t, neverEjected, func(t *testing.T, f *fleet, do func(string, string, io.Reader) (*http.Response, error), _ roundTripper) {
		var requests atomic.Int64
		f.script("i1", serveOdd(&requests))
		f.script("i2", serveOdd(&requests))
		for n, odd := range oddResponses() {
			requests.Store(0)
			got := statusAndBody(do("DELETE", "/"+strconv.Itoa(n), nil))
			if got != odd.want || (got != "" && requests.Load() != 1) {
				t.Errorf("%s: got %q after %d attempts, want %q", odd.name, got, requests.Load(), odd.want)
			}
		}
	})
}

// What nginx and HAProxy both accept, with the same result, is accepted with that result.
func TestOddResponsesAgainstPeers(t *testing.T) {
	tier.Require(t, tier.CI)
	f := newFleet(t, neverEjected)
	instance := f.script("i1", serveOdd(new(atomic.Int64)))
	nginx, haproxy := startNginx(t, instance.addr), startHAProxy(t, instance.addr)

	agreed := 0
	for n, odd := range oddResponses() {
		theirs := askOdd(t, "unix", nginx, n)
		if theirs == "" || theirs != askOdd(t, "unix", haproxy, n) {
			continue
		}

		agreed++
		ours := askOdd(t, "tcp", f.addr, n)
		if ours != theirs {
			t.Errorf("%s: got %q, but nginx and HAProxy give %q", odd.name, ours, theirs)
		}
	}
	if agreed < 10 {
		t.Errorf("the peers agree on only %d responses", agreed)
	}
}

func askOdd(t *testing.T, network, addr string, n int) string {
	t.Helper()
	c, err := net.Dial(network, addr)
	must(t, err)
	defer c.Close()

	must(t, c.SetDeadline(time.Now().Add(patience)))
	_, err = fmt.Fprintf(c, "DELETE /%d HTTP/1.1\r\nHost: a.test\r\n\r\n", n)
	must(t, err)
	return statusAndBody(http.ReadResponse(bufio.NewReader(c), nil))
}

func startNginx(t *testing.T, upstream string) string {
	return startPeer(t, "nginx", `daemon off; master_process off; pid DIR/pid; events {}
http {
	access_log off;
	client_body_temp_path DIR; proxy_temp_path DIR; fastcgi_temp_path DIR; uwsgi_temp_path DIR; scgi_temp_path DIR;
	server { listen unix:DIR/socket; location / { proxy_pass http://`+upstream+`; proxy_http_version 1.1; } }
}
`, "-e", "stderr", "-c")
}

func startHAProxy(t *testing.T, upstream string) string {
	return startPeer(t, "haproxy", `global
	maxconn 50
	nbthread 1
listen peer
	mode http
	option http-server-close
	timeout connect 1m
	timeout client 1m
	timeout server 1m
	bind DIR/socket
	server instance `+upstream+"\n", "-db", "-f")
}

// startPeer runs another proxy, and returns its socket. The path of the configuration follows the arguments.
func startPeer(t *testing.T, program, config string, args ...string) string {
	t.Helper()
	path := tier.RequireProgram(t, program)

	dir, err := os.MkdirTemp("", program) // shorter than t.TempDir, for the socket
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	file, socket := filepath.Join(dir, "config"), filepath.Join(dir, "socket")
	must(t, os.WriteFile(file, []byte(strings.ReplaceAll(config, "DIR", dir)), 0o600))

	var output strings.Builder
	cmd := exec.CommandContext(t.Context(), path, append(args, file)...)
	cmd.Stderr = &output
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // it was killed
		if t.Failed() {
			t.Logf("%s printed:\n%s", program, &output)
		}
	})

	eventually(t, program+" listens", func() bool {
		c, err := net.Dial("unix", socket)
		return err == nil && c.Close() == nil
	})
	return socket
}

// A body behind a head that must not have one may come so late that the connection looks idle.
func TestStrayBodyIsNotTheNextResponse(t *testing.T) {
	const stray = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nevil"
	for _, tt := range []struct {
		name, method, head string
		conns              int64
	}{
		{"HEAD", "HEAD", "200 OK", 2},
		{"204 with a length", "GET", "204 No\r\nContent-Length: 42", 2},
		{"204 with a type", "GET", "204 No\r\nContent-Type: text/plain", 2},
		{"204 of gunicorn", "GET", "204 No\r\nServer: gunicorn", 2},
		{"304 with a length", "GET", "304 No\r\nContent-Length: 42", 2},
		{"304 with chunks", "GET", "304 No\r\nTransfer-Encoding: chunked", 2},
		{"malformed chunks", "GET", "200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0 ", 2},
		{"plain 204", "GET", "204 No", 1},
		{"204 with length 0", "GET", "204 No\r\nContent-Type: text/plain\r\nContent-Length: 0", 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFleet(t, fsm.Service{}, withoutProbes())
			instance := f.script("i1", func(c *rawConn) {
				if c.n == 1 && c.head() != "" {
					c.say("HTTP/1.1 " + tt.head + "\r\n\r\n")
				}
				if c.n == 1 && tt.conns > 1 {
					answers(stray)(c)
				}
				answers(ok)(c)
			})

			c := dial(t, f.addr)
			first := c.ask(tt.method + " / HTTP/1.1\r\nHost: a.test\r\n\r\n")
			if first.StatusCode >= 400 {
				t.Fatalf("got %d %s", first.StatusCode, first.body)
			}
			c.ask(get).want(t, 200, "ok")
			if instance.conns.Load() != tt.conns {
				t.Errorf("%d connections, want %d", instance.conns.Load(), tt.conns)
			}
		})
	}
}
