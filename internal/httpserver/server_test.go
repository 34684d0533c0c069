package httpserver_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/internal/httpserver"
)

var timeouts = httpserver.Config{MaxHeadBytes: 1024, HeadTimeout: 5 * time.Second, BodyTimeout: 30 * time.Second, AnswerTimeout: time.Minute, IdleTimeout: 2 * time.Minute}

// site is a server in virtual time, and its listener.
type site struct {
	*httpserver.Server
	net.Listener
	conns   chan net.Conn
	closed  context.Context
	close   func()
	waiting chan context.Context // of each request for /wait
}

// Close takes a moment, so that it shows whether Shutdown waits for it.
func (s *site) Close() error { <-time.After(time.Millisecond); s.close(); return nil }

func (s *site) Accept() (net.Conn, error) {
	select {
	case c := <-s.conns:
		return c, nil
	case <-s.closed.Done():
		return nil, net.ErrClosed
	}
}

func (s *site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/echo":
		b, err := io.ReadAll(r.Body)
		_, _ = fmt.Fprintf(w, "%s %s %s %t", r.Host, r.Header["X-A"], b, err == nil)
	case "/stream", "/abort":
		_, _ = io.WriteString(w, "one")
		if w.(http.Flusher).Flush(); r.URL.Path == "/abort" {
			panic(http.ErrAbortHandler)
		}
		_, _ = io.WriteString(w, "two")
	case "/length":
		w.Header().Set("Content-Length", r.URL.RawQuery)
		_, _ = io.WriteString(w, "abc")
	case "/empty":
		w.Header().Set("X-A", "a\r\nX-B: b")
		w.WriteHeader(http.StatusNoContent)
		_, _ = io.WriteString(w, "dropped")
	case "/large":
		_, _ = io.WriteString(w, strings.Repeat("0123456789", 10_000))
	case "/slow":
		<-time.After(time.Second)
		_ = http.NewResponseController(w).SetReadDeadline(time.Now()) // the watcher must not take it for the client's end
	case "/wait":
		_, _ = io.ReadAll(r.Body)
		_ = http.NewResponseController(w).SetWriteDeadline(time.Time{})
		s.waiting <- r.Context()
		select {
		case <-r.Context().Done():
		case <-time.After(time.Hour):
		}
	}
}

func withSite(t *testing.T, test func(*testing.T, *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{conns: make(chan net.Conn), waiting: make(chan context.Context, 1)}
		s.closed, s.close = context.WithCancel(context.Background())
		cfg := timeouts
		cfg.Handler, cfg.Refuse, cfg.Logger = s, http.Error, slog.New(slog.DiscardHandler)
		s.Server = httpserver.New(context.Background(), cfg)
		served := make(chan error)
		go func() { served <- s.Serve(s) }()
		test(t, s)
		if err := s.Shutdown(t.Context()); s.closed.Err() == nil || errors.Join(err, <-served) != nil {
			t.Errorf("after Shutdown: %v, and the listener has %v", err, s.closed.Err())
		}
	})
}

// send opens a connection and sends text, with | for a line break.
func (s *site) send(text string) net.Conn {
	here, there := net.Pipe()
	s.conns <- there
	go func() { _, _ = io.WriteString(here, strings.ReplaceAll(text, "|", "\r\n")) }()
	synctest.Wait()
	return here
}

var date = regexp.MustCompile(`Date: [^\r]+ GMT\r\n`)

// received returns all that comes until the server closes the connection, and the time until then.
func received(c net.Conn) (string, time.Duration) {
	begun := time.Now()
	b, _ := io.ReadAll(c)
	return strings.ReplaceAll(date.ReplaceAllString(string(b), ""), "\r\n", "|"), time.Since(begun)
}

func TestExchanges(t *testing.T) {
	const (
		v, ok, chunked = " HTTP/1.1|Host: h|", "HTTP/1.1 200 OK|", "Transfer-Encoding: chunked||"
		next, answer   = "GET /" + v + "|", ok + "Content-Length: 0||"
		closing        = "Connection: close||"
		idle, linger   = 2 * time.Minute, 500 * time.Millisecond
	)
	refused := func(status, why string) string {
		return fmt.Sprintf("HTTP/1.1 %s|Content-Type: text/plain; charset=utf-8|X-Content-Type-Options: nosniff|Content-Length: %d|%s%s\n", status, len(why)+1, closing, why)
	}
	for name, c := range map[string]struct {
		send, want string
		open       time.Duration
	}{
		"a body with a length":    {"PUT /echo" + v + "x-a: 1|X-A: 2|Content-Length: 2||ab" + next, ok + "Content-Length: 15||h [1 2] ab true" + answer, idle},
		"a body in chunks":        {"PUT /echo" + v + chunked + "1|a|1;x|b|0|T: t||" + next, ok + "Content-Length: 12||h [] ab true" + answer, idle},
		"a bad chunk":             {"PUT /echo" + v + chunked + "1|ab|0||" + next, ok + "Content-Length: 12|" + closing + "h [] a false", linger},
		"100-continue":            {"PUT /echo" + v + "Expect: 100-continue|Content-Length: 1||a", "HTTP/1.1 100 Continue||" + ok + "Content-Length: 11||h [] a true", idle},
		"a body is not asked for": {"PUT /" + v + "Expect: 100-continue|Content-Length: 1||", ok + "Content-Length: 0|" + closing, linger},
		"a request in a body":     {"PUT /" + v + "Content-Length: 27||" + next + next, answer + answer, idle},
		"an unread rest":          {"PUT /" + v + "Content-Length: 28||" + next, ok + "Content-Length: 0|" + closing, 30*time.Second + linger},
		"a large unread body":     {"PUT /" + v + "Content-Length: 262145||" + next, ok + "Content-Length: 0|" + closing, linger},
		"a stream with a body":    {"GET /stream" + v + "Content-Length: 1||a" + next, ok + chunked + "3|one|3|two|0||" + answer, idle},
		"an empty line too many":  {next + "|", answer, idle},
		"unread chunks":           {"PUT /" + v + chunked + next, ok + "Content-Length: 0|" + closing, linger},
		"a stream":                {"GET /stream" + v + "|" + next, ok + chunked + "3|one|3|two|0||" + answer, idle},
		"a stream that breaks":    {"GET /abort" + v + "|" + next, ok + chunked + "3|one|", 0},
		"a stream for HTTP/1.0":   {"GET /stream HTTP/1.0||" + next, ok + closing + "onetwo", 0},
		"HEAD":                    {"HEAD /length?3" + v + "|HEAD /stream" + v + "|" + next, ok + "Content-Length: 3||" + ok + "|" + answer, idle},
		"less than announced":     {"GET /length?4" + v + "|" + next, ok + "Content-Length: 4||abc", 0},
		"more than announced":     {"GET /length?2" + v + "|" + next, ok + "Content-Length: 2||", 0},
		"no content":              {"GET /empty" + v + "|" + next, "HTTP/1.1 204 No Content|X-A: a  X-B: b||" + answer, idle},
		"the client closes":       {"GET /" + v + closing + next, ok + "Content-Length: 0|" + closing, 0},
		"two ways of framing":     {"PUT /" + v + "Content-Length: 5|" + chunked + "0||" + next, refused("400 Bad Request", "both Transfer-Encoding and Content-Length are set"), linger},
		"a target in UTF-8":       {"GET /?q=grüßen" + v + "|", answer, idle},
		"no path":                 {"CONNECT h:1 HTTP/1.1|Host: h:1||", refused("400 Bad Request", "the target is not a path"), linger},
		"a large head":            {"GET /" + v + "X-A: " + strings.Repeat("a", 1024) + "||", refused("431 Request Header Fields Too Large", "the header section is too large"), linger},
		"silence":                 {"", "", 5 * time.Second},
		"a slow second head":      {next + "GET /", answer, 5 * time.Second},
		"a slow body":             {"PUT /echo" + v + "Content-Length: 2||a", ok + "Content-Length: 12|" + closing + "h [] a false", 30*time.Second + linger},
		"a long wait":             {"GET /wait" + v + "|", answer, time.Hour + idle},
		"a request behind a wait": {"GET /wait" + v + "|" + next, answer + answer, time.Hour + idle},
	} {
		withSite(t, func(t *testing.T, s *site) {
			if got, open := received(s.send(c.send)); got != c.want || open != c.open {
				t.Errorf("%s: after %s\n got %q\nwant %q after %s", name, open, got, c.want, c.open)
			}
		})
	}
}

// faulty stands for a bug outside of the handler, such as in the parser or in a TLS handshake.
type faulty struct{ net.Conn }

func (faulty) Read([]byte) (int, error) { panic("a bug") }

func TestPanicEndsOnlyItsConnection(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		here, there := net.Pipe()
		s.conns <- faulty{there}
		received(here)
	})
}

func TestIdleTLSConnectionCanWrite(t *testing.T) {
	other := httptest.NewTLSServer(nil) // for its certificate
	other.Close()
	withSite(t, func(t *testing.T, s *site) {
		a, b := net.Pipe()
		here, there := tls.Client(a, &tls.Config{InsecureSkipVerify: true}), tls.Server(b, other.TLS)
		s.conns <- there
		_, _ = io.WriteString(here, "GET / HTTP/1.1\r\nHost: h\r\n\r\n")
		go received(here)
		<-time.After(timeouts.AnswerTimeout + time.Second)
		if _, err := io.WriteString(there, "what TLS answers to a key update"); err != nil {
			t.Error(err)
		}
	})
}

func TestRequestAfterASlowOne(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		c := s.send("GET /slow HTTP/1.1|Host: h||")
		time.AfterFunc(time.Minute, func() { _, _ = io.WriteString(c, "GET / HTTP/1.0\r\n\r\n") })
		if got, _ := received(c); strings.Count(got, "200 OK") != 2 {
			t.Errorf("the answers are %q", got)
		}
	})
}

func TestLargeAnswer(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		res, err := http.ReadResponse(bufio.NewReader(s.send("GET /large HTTP/1.1|Host: h||")), nil)
		if err != nil {
			t.Fatal(err)
		}
		if b, err := io.ReadAll(res.Body); err != nil || string(b) != strings.Repeat("0123456789", 10_000) {
			t.Errorf("%d bytes, %v", len(b), err)
		}
		stuck := s.send("GET /large HTTP/1.1|Host: h||")
		<-time.After(timeouts.AnswerTimeout + time.Second)
		if got, _ := received(stuck); got != "" {
			t.Errorf("a client that did not read is still served, with %d bytes", len(got))
		}
	})
}

func TestRequestEndsWithItsClient(t *testing.T) {
	for _, after := range []time.Duration{0, 10 * time.Minute} {
		withSite(t, func(t *testing.T, s *site) {
			c := s.send("PUT /wait HTTP/1.1|Host: h|Content-Length: 1||")
			<-time.After(time.Second) // the handler is slow before it has its body
			_, _ = io.WriteString(c, "a")
			ctx := <-s.waiting
			<-time.After(after)
			before := ctx.Err()
			_ = c.Close()
			if <-time.After(time.Second); before != nil || ctx.Err() == nil {
				t.Errorf("after %s: the context had %v with the client, and %v without", after, before, ctx.Err())
			}
		})
	}
}

func TestShutdown(t *testing.T) {
	for patience, want := range map[time.Duration]string{2 * time.Hour: "HTTP/1.1 200 OK|Content-Length: 0|Connection: close||", time.Minute: ""} {
		withSite(t, func(t *testing.T, s *site) {
			idle, busy := s.send("GET / HTTP/1.1|Host: h||"), s.send("GET /wait HTTP/1.1|Host: h||")
			_, _ = idle.Read(make([]byte, 1024))
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			ended := make(chan error)
			go func() { ended <- s.Shutdown(ctx) }()
			if _, open := received(idle); open != 0 {
				t.Errorf("an idle connection stays for %s", open)
			}
			got, _ := received(busy)
			if err := <-ended; got != want || (err == nil) != (want != "") {
				t.Errorf("with %s of patience: %v, and the answer is %q", patience, err, got)
			}
		})
	}
}
