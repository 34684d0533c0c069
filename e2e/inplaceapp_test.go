//go:build linux

package e2e_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
)

const (
	// streamServer is the name under which the test binary is the application of the tests of upgrades in place.
	streamServer = "streamserver"
	postgresBin  = "/usr/lib/postgresql/15/bin"
	// postgresScript runs an empty database as an instance.
	postgresScript = `#!/bin/sh -e
` + postgresBin + `/initdb -D data -U test -A trust --no-sync --locale C
exec ` + postgresBin + `/postgres -D data -h "$PACELINE_ADDRESS" -p "$PORT" -k '' -c fsync=off -c dynamic_shared_memory_type=mmap
`
	// A download sends a line of downloadLine bytes after each downloadPause.
	downloadLine  = 4 << 10
	downloadPause = 50 * time.Millisecond
)

// serveStreams echoes bodies and WebSockets, names its link, and sends downloads that last until they are released.
// /events and /wait never end.
func serveStreams() error {
	address := net.JoinHostPort(os.Getenv("PACELINE_ADDRESS"), os.Getenv("PORT"))
	var isReleased atomic.Bool

	mux := http.NewServeMux()
	mux.HandleFunc("/echo", func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })
	mux.HandleFunc("/release", func(http.ResponseWriter, *http.Request) { isReleased.Store(true) })
	mux.HandleFunc("/link", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(w, "host=%s port=%s", os.Getenv("DB_HOST"), os.Getenv("DB_PORT"))
	})
	mux.HandleFunc("/download", func(w http.ResponseWriter, r *http.Request) {
		least, _ := time.ParseDuration(r.URL.Query().Get("least"))
		tick := time.NewTicker(downloadPause)
		defer tick.Stop()

		for k := 0; r.Context().Err() == nil && (k < int(least/downloadPause) || !isReleased.Load()); k++ {
			_, _ = io.WriteString(w, lineOfDownload(k))
			_ = http.NewResponseController(w).Flush()
			<-tick.C
		}
	})
	mux.HandleFunc("/ws", func(w http.ResponseWriter, r *http.Request) {
		if ws, err := websocket.Accept(w, r, nil); err == nil {
			defer ws.CloseNow() //nolint:errcheck // the client has gone
			conn := websocket.NetConn(context.Background(), ws, websocket.MessageText)
			_, _ = io.Copy(conn, conn)
		}
	})
	mux.HandleFunc("/events", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	mux.HandleFunc("/wait", func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})

	server := &http.Server{Addr: address, Handler: mux, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	return server.ListenAndServe()
}

func lineOfDownload(k int) string { return fmt.Sprintf("%0*d\n", downloadLine-1, k) }

// fetch sends a POST, which no client repeats by itself after it may have arrived, and expects a 200.
func fetch(ctx context.Context, c *http.Client, url, host, body string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Host = host

	res, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	if res.StatusCode != http.StatusOK {
		text, err := readAll(res.Body, nil)
		return nil, errors.Join(fmt.Errorf("%s: %s", res.Status, text), err)
	}
	return res.Body, nil
}

// beginDownload returns a function that waits for the download's end, and checks every byte.
func beginDownload(t *testing.T, c *http.Client, url, host string, least time.Duration) (end func() error) {
	t.Helper()
	body, err := fetch(t.Context(), c, url+"/download?least="+least.String(), host, "")
	must(t, err)

	ended := make(chan error, 1)
	go func() {
		got, err := readAll(body, nil)
		lines := len(got) / downloadLine
		var want strings.Builder
		for k := range max(lines, int(least/downloadPause)) {
			want.WriteString(lineOfDownload(k))
		}
		if err == nil && string(got) != want.String() {
			err = fmt.Errorf("its %d bytes are not the %d that were sent", len(got), want.Len())
		}
		ended <- err
	}()
	return func() error { return <-ended }
}

// echoSocket is an open WebSocket.
type echoSocket struct {
	t    *testing.T
	conn *websocket.Conn
}

func openSocket(t *testing.T, c *http.Client, url, host string) echoSocket {
	t.Helper()
	conn, _, err := websocket.Dial(t.Context(), url+"/ws", &websocket.DialOptions{HTTPClient: c, Host: host})
	must(t, err)
	t.Cleanup(func() { _ = conn.CloseNow() })

	s := echoSocket{t, conn}
	must(t, s.echo())
	return s
}

func (s echoSocket) echo() error {
	ctx, cancel := context.WithTimeout(s.t.Context(), settleDeadline)
	defer cancel()
	if err := s.conn.Write(ctx, websocket.MessageText, []byte("ping")); err != nil {
		return err
	}

	_, got, err := s.conn.Read(ctx)
	if err == nil && string(got) != "ping" {
		err = fmt.Errorf("the echo is %q", got)
	}
	return err
}

func (s echoSocket) awaitCut(why string) {
	s.t.Helper()
	eventually(s.t, settleDeadline, "the end of the WebSocket "+why, func() error {
		if s.echo() == nil {
			return errors.New("it is still open")
		}
		return nil
	})
}

// beginTransaction inserts a row with psql, which never reconnects. commit adds another, and expects both.
func beginTransaction(t *testing.T, link, table string) (commit func() error) {
	t.Helper()
	var problems strings.Builder
	psql := exec.CommandContext(t.Context(), postgresBin+"/psql", "-XqAt", "-v", "ON_ERROR_STOP=1", link+" user=test dbname=postgres")
	psql.Env, psql.Stderr = environment(), &problems
	input, err := psql.StdinPipe()
	must(t, err)
	output, err := psql.StdoutPipe()
	must(t, err)
	must(t, psql.Start())
	wait := sync.OnceValue(psql.Wait)
	t.Cleanup(func() { _ = wait() })

	lines := bufio.NewReader(output)
	run := func(statements, want string) error {
		_, _ = fmt.Fprintf(input, statements+" SELECT count(*) FROM %[1]s;\n", table) // the read fails too
		if got, _ := lines.ReadString('\n'); got != want+"\n" {
			return errors.Join(input.Close(), wait(), fmt.Errorf("psql counts %q rows, want %s: %s", got, want, &problems))
		}
		return nil
	}
	must(t, run("BEGIN; CREATE TABLE %[1]s (n int); INSERT INTO %[1]s VALUES (1);", "1"))

	return func() error {
		if err := run("INSERT INTO %[1]s VALUES (2); COMMIT;", "2"); err != nil {
			return err
		}
		return errors.Join(input.Close(), wait())
	}
}
