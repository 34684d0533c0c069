package luascript_test

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/keyvalue/resp/internal/luascript"
)

var record = flag.Bool("record", false, "write the results of redis-server to "+examplesFile)

// examplesFile has a script on each line, then a tab and its result in redis-server. ⏎ stands for a line end.
const examplesFile = "testdata/redis.txt"

// anyError is the result of a script that fails. The messages are not the same.
const anyError = "error"

// eachExample compares the results of eval with those in the file, and returns the file with the former.
func eachExample(t *testing.T, eval func(script string) []byte) string {
	text, err := os.ReadFile(examplesFile)
	if err != nil {
		t.Fatal(err)
	}

	var results strings.Builder
	for line := range strings.Lines(string(text)) {
		if line == "\n" || strings.HasPrefix(line, "--") {
			results.WriteString(line)
			continue
		}

		script, want, _ := strings.Cut(strings.TrimSpace(line), "\t")
		raw := eval(strings.ReplaceAll(script, "⏎", "\n"))
		_, reply := redcon.ReadNextRESP(raw)
		got := describe(reply)
		if got != want && !*record {
			t.Errorf("%s\n got %s in %.200q\nwant %s", script, got, raw, want)
		}
		fmt.Fprintf(&results, "%s\t%s\n", script, got)
	}
	return results.String()
}

func describe(reply redcon.RESP) string {
	switch {
	case reply.Type == redcon.Error:
		return anyError
	case reply.Type == redcon.Array:
		var items []string
		reply.ForEach(func(item redcon.RESP) bool {
			items = append(items, describe(item))
			return true
		})
		return "[" + strings.Join(items, " ") + "]"
	case reply.Type == redcon.Bulk && reply.Data == nil:
		return "nil"
	case reply.Type == redcon.Bulk:
		return fmt.Sprintf("%+q", reply.Data)
	}
	return string(reply.Data)
}

func TestExamples(t *testing.T) {
	engine := luascript.NewEngine(time.Hour, 2)
	eachExample(t, func(script string) []byte {
		reply, err := engine.Run(luascript.Request{Script: script})
		if err != nil {
			return redcon.AppendError(nil, err.Error())
		}
		return reply
	})
}

// TestExamplesWithRedis proves that the examples say what Redis does.
func TestExamplesWithRedis(t *testing.T) {
	conn := startRedis(t)
	results := eachExample(t, func(script string) (reply []byte) {
		if _, err := conn.Write(redcon.AppendAny(nil, []string{"EVAL", script, "0"})); err != nil {
			t.Fatal(err)
		}

		buf := make([]byte, 4096)
		for size := 0; size == 0; size, _ = redcon.ReadNextRESP(reply) {
			n, err := conn.Read(buf)
			if err != nil {
				t.Fatal(script, err)
			}
			reply = append(reply, buf[:n]...)
		}
		return reply
	})

	if *record {
		if err := os.WriteFile(examplesFile, []byte(results), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func startRedis(t *testing.T) net.Conn {
	version, err := exec.Command("redis-server", "--version").Output()
	if err != nil || !strings.Contains(string(version), " v=7.0.") {
		t.Skip("needs the program redis-server, version 7.0")
	}

	server := exec.Command("redis-server", "--port", "0", "--unixsocket", "redis.sock", "--save", "")
	server.Dir, err = os.MkdirTemp("", "redis") // t.TempDir is too long for a socket on macOS
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(server.Dir) })

	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})

	for range 6000 {
		if conn, err := net.Dial("unix", filepath.Join(server.Dir, "redis.sock")); err == nil {
			t.Cleanup(func() { _ = conn.Close() })
			return conn
		}
		time.Sleep(10 * time.Millisecond) //archtest:ok polls until the server listens
	}
	t.Fatal("redis-server does not listen")
	return nil
}
