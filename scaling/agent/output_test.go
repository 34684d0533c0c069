package agent_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// plainSecrets opens secrets that are not encrypted at all.
type plainSecrets struct{}

func (plainSecrets) OpenSecret(_ context.Context, s *fsm.Secret) ([]byte, error) {
	return s.Sealed, nil
}

// giveSecret has the next launches get a secret with a value.
func (w *world) giveSecret(value string) {
	if _, closed := w.State().NewestKey(); !closed {
		w.Must(fsm.CloseCluster{Key: bytes.Repeat([]byte{1}, 32)})
	}
	key, _ := w.State().NewestKey()
	w.Must(fsm.PutSecret{Secret: "pw", Key: key.DataKey, Sealed: []byte(value)})

	old, _ := w.State().Templates.Get("app")
	t := *old
	t.Secrets = map[string]fsm.SecretUse{"PW": {Secret: "pw"}}
	w.Must(fsm.PutTemplate{Template: t})
	w.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "app", MaxSize: 500}})
}

func (w *world) output(id string) agent.Output {
	w.t.Helper()
	out, err := w.agent.Output(w.t.Context(), id)
	must(w.t, err)
	return out
}

func TestOutputIsMaskedWithTheValuesOfItsLaunch(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.giveSecret("hunter2\n")
		w.launchAndWait("i1")
		w.driver.End("i1", driver.Exit{Known: true, Code: 1}, "db://u:hunter2@db "+w.environment("i1")["PACELINE_TOKEN"])
		w.pass(time.Second)

		w.giveSecret("another")
		w.shutDown()
		w.comeBack()
		w.pass(time.Minute)
		if out := w.output("i1"); !slices.Contains(out.Lines, "db://u:[secret]@db [secret]") {
			t.Errorf("after a new value and a restart: %+v", out)
		}

		record := filepath.Join(w.secretsDir, "i1")
		must(t, os.Rename(record, filepath.Join(w.secretsDir, "forgotten")))
		if out := w.output("i1"); len(out.Lines) > 0 || out.Withheld == "" {
			t.Errorf("without a record of the values: %+v", out)
		}

		w.pass(time.Minute)
		if left, _ := os.ReadDir(w.secretsDir); len(left) > 0 {
			t.Errorf("the record of a forgotten instance stays: %v", left)
		}
	})
}

func TestOutputOfChecksStaysOnTheNode(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.giveSecret("hunter2")
		w.launchAndWait("i1")
		w.setSick("i1", &driver.OutputError{Err: errors.New("exit status 2"), Output: "bad password hunter2"})
		w.pass(time.Minute)
		wantReason(t, w.want(t, "i1", fsm.Running, fsm.Unhealthy), "3 consecutive health checks failed: exit status 2")

		checks := w.agent.Checks("i1")
		last := checks[len(checks)-1]
		if last.Problem != "exit status 2" || last.Output != "bad password [secret]" || w.output("i1").Check != last.Output {
			t.Errorf("last check: %+v", last)
		}
	})
}

func TestLaunchErrorsAreMasked(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.giveSecret("hunter2")
		w.refuse = fsm.Errorf(fsm.Unavailable, "engine", "", "rejected PW=hunter2")
		w.launch("i1")
		w.pass(time.Second)

		row := w.want(t, "i1", fsm.Failed, fsm.Unknown)
		if row.Reason != "engine: rejected PW=[secret]" || !row.NodeFault {
			t.Errorf("reason %q, node fault %v", row.Reason, row.NodeFault)
		}
	})
}

// Whatever an instance responds to a network check counts as its output.
func TestResponsesAreNotQuotedInReasons(t *testing.T) {
	for _, response := range []string{"HTTP/1.1 500 hunter2\r\n\r\n", "hunter2\r\n\r\n", "HTTP/1.1 200 OK\r\nhunter2\r\n\r\n"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		served := make(chan struct{})
		go func() {
			defer close(served)
			if conn, err := l.Accept(); err == nil {
				_, _ = conn.Read(make([]byte, 4096))
				_, _ = conn.Write([]byte(response))
				_ = conn.Close()
			}
		}()

		check := fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/", Timeout: fsm.Duration(time.Minute)}
		err = agent.New(agent.Config{Cluster: newCluster()}).Ask(t.Context(), l.Addr().String(), check)
		must(t, l.Close())
		<-served

		if quoting, ok := errors.AsType[*driver.OutputError](err); ok {
			err = quoting.Err
		}
		if err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", response, err)
		}
	}
}

func TestOutputIsBounded(t *testing.T) {
	var log []byte
	for k := range 500 {
		log = fmt.Appendf(log, "line %d\r\n", k)
	}
	if out := agent.NewOutput(log); len(out.Lines) != 100 || out.Lines[99] != "line 499" || !out.Truncated {
		t.Errorf("of many lines: %+v", out)
	}

	secret := bytes.Repeat([]byte("k"), fsm.MaxSecret)
	if out := agent.NewOutput(append(secret, "\xff\n"...), secret); !slices.Equal(out.Lines, []string{"[secret]?"}) {
		t.Errorf("of a secret that is longer than the output: %.80q", out.Lines)
	}
}

func TestSecretAsVariableLosesOnlyOneLineEnd(t *testing.T) {
	for value, want := range map[string]string{
		"pw\r\n":           "pw",
		"pw\n\n":           "pw\n",
		"pw\r":             "pw\r",
		"\ufeff a\r\nb \n": "\ufeff a\r\nb ",
	} {
		inBubble(t, nil, func(w *world) {
			w.giveSecret(value)
			w.launchAndWait("i1")
			if got := w.environment("i1")["PW"]; got != want {
				t.Errorf("%q arrived as %q, want %q", value, got, want)
			}
		})
	}
}
