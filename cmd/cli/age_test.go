package cli_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

// What a node shows that hears no leader comes with a warning.
func TestWarningOfOldAnswers(t *testing.T) {
	for age, want := range map[string]string{"4000": "", "30000": "warning: node n1 has not heard from a leader for 30s"} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(client.HeaderStale, age)
			w.Header().Set(client.HeaderServedBy, "n1")
			_, _ = w.Write([]byte(`{"items":[]}`))
		}))
		var out, told strings.Builder
		root := cli.New(cli.Options{Out: &out, Err: &told, Env: func(string) string { return "" }})
		if code := cli.Run(t.Context(), root, []string{"group", "list", "-e", server.URL}); code != exit.OK {
			t.Errorf("age %s: exit code %d: %s", age, code, told.String())
		}
		if got := told.String(); !strings.HasPrefix(got, want) || (want == "" && got != "") || strings.Count(got, "\n") > 1 {
			t.Errorf("age %s: it says %q, want %q", age, got, want)
		}
		server.Close()
	}
}
