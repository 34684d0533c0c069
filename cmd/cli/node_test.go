package cli_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/fsm"
)

// runAgainst runs paceline with a list of endpoints, and returns its exit code and its standard error.
func runAgainst(t *testing.T, endpoints []string, args ...string) (int, string) {
	env := map[string]string{"PACELINE_ENDPOINTS": strings.Join(endpoints, ","), "PACELINE_LOGIN_FILE": filepath.Join(t.TempDir(), "login.json")}
	var out, stderr strings.Builder
	root := cli.New(cli.Options{In: strings.NewReader(""), Out: &out, Err: &stderr, Env: func(name string) string { return env[name] }})

	code := cli.Run(t.Context(), root, args)
	return code, stderr.String()
}

// removingNode serves a node that refuses a removal for a reason, or accepts it if that is "".
func removingNode(t *testing.T, name, refusal string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(client.HeaderServedBy, name)
		if refusal == "" {
			w.WriteHeader(http.StatusNoContent)
			return
		}

		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusConflict)
		_ = json.NewEncoder(w).Encode(client.Problem{Status: http.StatusConflict, Code: fsm.Conflict, Detail: refusal})
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestNodeRemoveAsksAnotherNode(t *testing.T) {
	itself := removingNode(t, "n1", "cannot remove itself")
	accepts := removingNode(t, "n2", "")
	refuses := removingNode(t, "n3", "is alive")

	for name, k := range map[string]struct {
		endpoints []string
		code      int
		says      string
	}{
		"another node accepts":     {[]string{itself, itself, accepts}, exit.OK, ""},
		"another refusal is final": {[]string{itself, refuses, accepts}, exit.Conflict, "is alive"},
		"there is no other node":   {[]string{itself}, exit.Conflict, "cannot remove itself"},
	} {
		code, stderr := runAgainst(t, k.endpoints, "node", "remove", "n1")
		if code != k.code || !strings.Contains(stderr, k.says) {
			t.Errorf("%s: exit code %d with %q, want %d with %q", name, code, stderr, k.code, k.says)
		}
	}
}
