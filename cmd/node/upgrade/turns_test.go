//go:build linux

package upgrade_test

import (
	"io"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/upgrade"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

func TestARelayedTurnWaitsForANodeAndKeepsItsOutcome(t *testing.T) {
	t.Chdir(t.TempDir()) // the whole path may be too long for a socket
	must(t, os.WriteFile("admin.json", []byte(`{"token": "pln_test"}`), 0o600))
	l, err := net.Listen("unix", "upgrade.sock")
	must(t, err)
	l.(*net.UnixListener).SetUnlinkOnClose(false)

	cases := []struct {
		response, answer string
		kind             fsm.Kind
	}{
		{`{"answer": "b2s="}`, "ok", ""},
		{`{"error": {"kind": "not_leader"}}`, "", durablekeys.NotLeader},
		{`{"answ`, "", fsm.UnknownOutcome},
	}
	var calls atomic.Int64
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); r.URL.Path != "/turn" || string(body) != `{"group":"bank","key":"/w==","call":"cg=="}` {
			t.Errorf("%s has got %s", r.URL.Path, body)
		}

		n := calls.Add(1) - 1
		if n%2 == 0 { // no node has the data directory yet
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		_, _ = io.WriteString(w, cases[int(n/2)%len(cases)].response)
	})}
	go func() { _ = server.Serve(l) }()
	defer server.Close() //nolint:errcheck // the test is over

	for _, c := range cases {
		if answer, err := upgrade.RelayTurn(t.Context(), ".", "\xff", []byte("r")); string(answer) != c.answer || fsm.KindOf(err) != c.kind {
			t.Errorf("%s: got %q, %v", c.response, answer, err)
		}
	}
}
