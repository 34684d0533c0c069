package cli_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

// A write that is done has not failed because what follows from it cannot be read.
func TestNotesDoNotFailAWrite(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		version := 1
		if r.Method != http.MethodGet {
			version = 2
		}
		switch r.URL.Path {
		case "/v1/templates/web", "/v1/groups/web/policies/busy":
			_, _ = fmt.Fprintf(w, `{"group":"web","name":"web","metric":"queue","version":%d}`, version)
		default:
			w.WriteHeader(http.StatusForbidden)
			_, _ = io.WriteString(w, `{"code":"forbidden","detail":"not for you"}`)
		}
	}))
	defer node.Close()
	for _, command := range []string{
		"template update web --memory 128", "policy update web busy --threshold 3",
	} {
		var out, told strings.Builder
		root := cli.New(cli.Options{Out: &out, Err: &told})
		code := cli.Run(t.Context(), root, append(strings.Fields(command), "--endpoint", node.URL))
		if code != exit.OK || !strings.Contains(out.String(), "web") || !strings.Contains(told.String(), "warning: the change was saved, but") {
			t.Errorf("%s: exit code %d\n%s%s", command, code, &out, &told)
		}
	}
}
