package resp_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// A conversation is a file in conversations/ whose responses are those of the real redis-server 7.0, byte for byte:
//
//	a> GET k | GET l     connection a sends these commands at once
//	a< $1 v              and receives this response; a space stands for a line end
//
// A value that may differ is written as "…".

// peer is the client's end of a connection.
type peer struct {
	net.Conn
	in *bufio.Reader
}

func newPeer(conn net.Conn) *peer { return &peer{conn, bufio.NewReader(conn)} }

// send sends commands that are separated by " | " at once.
func (p *peer) send(t *testing.T, commands string) {
	t.Helper()
	_ = p.SetWriteDeadline(time.Now().Add(time.Minute))
	if _, err := p.Write([]byte(encode(t, strings.ReplaceAll(commands, " | ", "\n")))); err != nil {
		t.Fatalf("%.100s: %v", commands, err)
	}
}

// receive returns one response in RESP2 or RESP3, with spaces between its lines.
func (p *peer) receive() (string, error) {
	_ = p.SetReadDeadline(time.Now().Add(time.Minute))
	var lines []string
	for missing := 1; missing > 0; missing-- {
		line, err := p.in.ReadString('\n')
		if err != nil {
			return "", err
		}
		line = strings.TrimSuffix(line, "\r\n")
		lines = append(lines, line)

		size, _ := strconv.Atoi(line[1:])
		switch kind := line[0]; {
		case size < 0:
		case kind == '*' || kind == '>' || kind == '~':
			missing += size
		case kind == '%':
			missing += 2 * size
		case kind == '$' || kind == '=':
			text := make([]byte, size+2)
			if _, err := io.ReadFull(p.in, text); err != nil {
				return "", err
			}
			lines = append(lines, strings.NewReplacer("\r", `\r`, "\n", `\n`).Replace(string(text[:size])))
		}
	}
	return strings.Join(lines, " "), nil
}

// expect compares the next responses.
func (p *peer) expect(t *testing.T, responses ...string) {
	t.Helper()
	for _, want := range responses {
		got, err := p.receive()
		pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(want), "…", ".*") + "$"
		if err != nil || !regexp.MustCompile(pattern).MatchString(got) {
			t.Fatalf("\n got %.300s (%v)\nwant %s", got, err, want)
		}
	}
}

// do sends commands, and compares the responses.
func (p *peer) do(t *testing.T, commands string, responses ...string) {
	t.Helper()
	p.send(t, commands)
	p.expect(t, responses...)
}

func (p *peer) expectClosed(t *testing.T) {
	t.Helper()
	if got, err := p.receive(); !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatalf("the connection is still open: %.100s (%v)", got, err)
	}
}

func converse(t *testing.T, path string, dial func(name string) net.Conn) {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	peers := map[string]*peer{}
	at := ""
	defer func() {
		if t.Failed() {
			t.Log("at", at)
		}
	}()
	for n, line := range strings.Split(string(text), "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		at = fmt.Sprintf("%s:%d", path, n+1)

		name := line[:1]
		if peers[name] == nil {
			peers[name] = newPeer(dial(name))
		}
		if line[1] == '>' {
			peers[name].send(t, line[3:])
		} else {
			peers[name].expect(t, strings.Split(line[3:], " | ")...)
		}
	}
}

func eachConversation(t *testing.T, test func(t *testing.T, path string)) {
	paths, err := filepath.Glob("conversations/*.txt")
	if err != nil || len(paths) == 0 {
		t.Fatal(paths, err)
	}
	for _, path := range paths {
		t.Run(filepath.Base(path), func(t *testing.T) { test(t, path) })
	}
}

func TestConversations(t *testing.T) {
	eachConversation(t, func(t *testing.T, path string) {
		inCluster(t, func(t *testing.T, p *ports) {
			converse(t, path, func(name string) net.Conn { return p.dial(name, p.plain) })
		})
	})
}

// TestConversationsWithRedis proves that the conversations say what Redis does.
func TestConversationsWithRedis(t *testing.T) {
	tier.Require(t, tier.CI)
	version, err := exec.Command("redis-server", "--version").Output()
	if err != nil || !strings.Contains(string(version), " v=7.0.") {
		t.Skip("needs the program redis-server, version 7.0")
	}

	eachConversation(t, func(t *testing.T, path string) {
		server := exec.Command("redis-server", "--port", "0", "--unixsocket", "redis.sock", "--save", "")
		server.Dir = t.TempDir()
		if err := server.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = server.Process.Kill()
			_ = server.Wait()
		})

		converse(t, path, func(string) net.Conn {
			for range 3000 {
				if conn, err := net.Dial("unix", filepath.Join(server.Dir, "redis.sock")); err == nil {
					t.Cleanup(func() { _ = conn.Close() })
					return conn
				}
				time.Sleep(10 * time.Millisecond) //archtest:ok polls until the server listens
			}
			t.Fatal("redis-server does not listen")
			return nil
		})
	})
}
