package cli_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli"
)

// A script that acts on each line must get only the events that it has asked for.
func TestALostClusterIsNoLineOfEvents(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Last-Event-ID") != "" {
			w.WriteHeader(http.StatusForbidden) // ends the command
			return
		}
		_, _ = io.WriteString(w, "id: 5.1\ndata: {\"id\":\"5.1\",\"type\":\"node.down\"}\n\n"+
			"id: 5.1\ndata: {\"id\":\"5.1\",\"type\":\"stream.stale\",\"message\":\"no leader\"}\n\n")
	}))
	defer server.Close()

	var stdout, stderr strings.Builder
	root := cli.New(cli.Options{Out: &stdout, Err: &stderr, Env: func(string) string { return "" }})
	cli.Run(t.Context(), root, []string{"events", "-f", "--type", "node.down", "-o", "name", "--endpoint", server.URL})
	if stdout.String() != "5.1\n" || !strings.Contains(stderr.String(), "no leader") {
		t.Errorf("stdout %q, stderr %q", &stdout, &stderr)
	}
}
