//go:build unix

package source_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/eventually"
)

const progressLine = `{"progress":1}` + "\n"

// senderFunc takes the place of the proxy.
type senderFunc func(*durablekeys.Run) error

func (s senderFunc) SendTurn(_ context.Context, run *durablekeys.Run) error { return s(run) }

// runTurns runs a program with turns, for which the test serves the port. exit closes that port, and ends the program.
func runTurns(t *testing.T, handle func(w http.ResponseWriter, exit func())) folder {
	dir := t.TempDir()
	script := "cd '" + dir + "'\necho $PORT > new; mv new port\nfor _ in $(seq 3000); do [ -e exit ] && break; echo other turn; sleep 0.02; done\nexit 7\n"
	settings := strings.Replace(template, "}", ", turns: true, handles: [tasks]}", 1) + groupWith("web", "")
	f := runScript(t, script, map[string]string{"paceline.yaml": settings})

	var port []byte
	eventually.Succeeds(t, "the program has started", func() (err error) {
		port, err = os.ReadFile(filepath.Join(dir, "port"))
		return err
	})
	listener, err := net.Listen("tcp", "127.0.0.1:"+strings.TrimSpace(string(port)))
	f.must(err)

	exit := func() {
		_ = listener.Close()
		_ = os.WriteFile(filepath.Join(dir, "exit"), nil, 0o600)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		handle(w, exit)
	})}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return f
}

// post sends a turn to the relay, and returns its reply without the progress.
func (f folder) post(kind string) string {
	request, err := http.NewRequestWithContext(f.t.Context(), http.MethodPost, f.url, strings.NewReader("{}"))
	f.must(err)
	request.Header.Set("User-Agent", "paceline-"+kind)
	response, err := http.DefaultClient.Do(request)
	f.must(err)
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	f.must(err)
	return strings.TrimPrefix(string(body), progressLine)
}

// send runs a turn as a node does, and returns the reply that the node has accepted.
func (f folder) send(kind string) (reply string, err error) {
	run := &durablekeys.Run{Group: "web", Kind: kind, Accept: func(text []byte) (int, error) {
		reply = string(text)
		return http.StatusOK, nil
	}}
	proxy := senderFunc(func(run *durablekeys.Run) error {
		_, err := run.Accept([]byte(f.post(kind)))
		return err
	})
	err = f.programs.WrapTurnSender(proxy).SendTurn(f.t.Context(), run)
	return reply, err
}

func TestATaskUsesNoAttemptWhileItsProgramIsDown(t *testing.T) {
	for name, progress := range map[string]string{"silent": "", "after progress": progressLine} {
		t.Run(name, func(t *testing.T) {
			f := runTurns(t, func(w http.ResponseWriter, exit func()) {
				_, _ = io.WriteString(w, progress)
				_ = http.NewResponseController(w).Flush()
				exit()
				panic(http.ErrAbortHandler)
			})

			wantExcused := func(what string) {
				if reply, err := f.send(durablekeys.KindTask); fsm.KindOf(err) != fsm.Unavailable {
					t.Errorf("%s: got %q and %v, want the error of a run without an owner", what, reply, err)
				}
			}
			wantExcused("a run that is cut off")
			f.await("exit status 7")
			wantExcused("a run after the exit")

			if reply, err := f.send("turn"); err != nil || !strings.Contains(reply, "exit status 7") {
				t.Errorf("a request got %q and %v, want the program's failure", reply, err)
			}
		})
	}
}

func TestATaskOfARunningProgramUsesItsAttempt(t *testing.T) {
	for name, c := range map[string]struct {
		reply, want  string
		quotesOutput bool
	}{
		"its own 503":         {reply: `{"status":503}`, want: `{"status":503}`},
		"an invalid reply":    {reply: `{"status":"x"}`, want: "its reply is not valid"},
		"a closed connection": {want: "closed the connection", quotesOutput: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := runTurns(t, func(w http.ResponseWriter, _ func()) {
				if c.reply == "" {
					panic(http.ErrAbortHandler)
				}
				_, _ = io.WriteString(w, c.reply)
			})

			reply, err := f.send(durablekeys.KindTask)
			if err != nil || !strings.Contains(reply, c.want) || strings.Contains(reply, "other turn") != c.quotesOutput {
				t.Errorf("got %q and %v, want %+v", reply, err, c)
			}
		})
	}
}

func TestATimeoutUsesNoAttemptDuringAStart(t *testing.T) {
	timeOut := func(f folder) fsm.Kind {
		proxy := senderFunc(func(*durablekeys.Run) error { return fsm.Errorf(durablekeys.TimedOut, "", "", "no reply") })
		return fsm.KindOf(f.programs.WrapTurnSender(proxy).SendTurn(t.Context(), &durablekeys.Run{Group: "web", Kind: durablekeys.KindTask}))
	}

	f := runTurns(t, func(w http.ResponseWriter, _ func()) { _, _ = io.WriteString(w, "ready") })
	f.await("ready")
	if got := timeOut(f); got != durablekeys.TimedOut {
		t.Errorf("a running program: got %q, want a timeout", got)
	}

	f.programs, _ = openFolder(t, map[string]string{"paceline.yaml": template + groupWith("web", ""), "run": ""})
	if got := timeOut(f); got != fsm.Unavailable {
		t.Errorf("a program that has not started: got %q, want the error of a run without an owner", got)
	}
}

func TestATurnBeginsAgainAfterASave(t *testing.T) {
	f := runTurns(t, func(w http.ResponseWriter, _ func()) { _, _ = io.WriteString(w, "{}") })
	send := func(earlier fsm.Release) (fsm.Release, error) {
		run := &durablekeys.Run{Group: "web", Earlier: earlier}
		proxy := senderFunc(func(run *durablekeys.Run) error {
			run.Release = fsm.Release{Template: "web", Version: 1}
			return nil
		})
		err := f.programs.WrapTurnSender(proxy).SendTurn(t.Context(), run)
		return run.Release, err
	}

	f.post("turn")
	first, _ := send(fsm.Release{})
	if _, err := send(first); err != nil {
		t.Fatal(err)
	}

	f.save("handler.txt", "new")
	eventually.Succeeds(t, "a later run is refused", func() error {
		if _, err := send(first); fsm.KindOf(err) != durablekeys.OtherVersion {
			return fmt.Errorf("its error is %v", err)
		}
		return nil
	})
}
