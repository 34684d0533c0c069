package cli_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/fsm"
)

func TestPageFiles(t *testing.T) {
	pages := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			var req client.MaintenanceRequest
			_ = json.NewDecoder(r.Body).Decode(&req)
			pages <- req.Page
		}
		_, _ = io.WriteString(w, `{"group":"web"}`)
	}))
	defer server.Close()

	longest := strings.Repeat("x", fsm.MaxMaintenancePage)
	env := map[string]string{"PACELINE_ENDPOINTS": server.URL, "PACELINE_LOGIN_FILE": t.TempDir() + "/login.json"}

	for name, c := range map[string]struct{ file, page, problem string }{
		"UTF-8 with a mark":     {file: "\ufeff<p>ü\r\n", page: "<p>ü\r\n"},
		"UTF-16 LE":             {file: "\xff\xfe<\x00\xfc\x00\x3d\xd8\x00\xde", page: "<ü😀"},
		"UTF-16 BE":             {file: "\xfe\xff\x00<\x00\xfc", page: "<ü"},
		"the longest":           {file: "\ufeff" + longest, page: longest},
		"the longest in UTF-16": {file: "\xff\xfe" + strings.Repeat("x\x00", len(longest)), page: longest},
		"too long":              {file: longest + "x", problem: "is larger than 64 KiB"},
		"far too long":          {file: strings.Repeat("ü", 2*len(longest)), problem: "is larger than 64 KiB"},
		"only a mark":           {file: "\ufeff \r\n", problem: "is empty"},
		"Windows-1252":          {file: "<p>\nZur\xfcck", problem: "standard input:2: the text is not UTF-8"},
		"UTF-16 without a mark": {file: "<\x00p\x00", problem: "UTF-16 without a byte order mark"},
		"UTF-32":                {file: "\xff\xfe\x00\x00<\x00\x00\x00", problem: "standard input:1: the text has a NUL byte"},
		"half a unit":           {file: "\xff\xfe<\x00p", problem: "not valid UTF-16"},
		"half a pair":           {file: "\xff\xfe<\x00\x3d\xd8", problem: "not valid UTF-16"},
	} {
		var stderr bytes.Buffer
		root := cli.New(cli.Options{In: strings.NewReader(c.file), Out: io.Discard, Err: &stderr, Env: func(name string) string { return env[name] }})
		status := cli.Run(t.Context(), root, []string{"group", "maintenance", "web", "--page", "-"})

		var sent string
		if len(pages) > 0 {
			sent = <-pages
		}
		if sent != c.page || (status == exit.Usage) != (c.problem != "") || !strings.Contains(stderr.String(), c.problem) {
			t.Errorf("%s: exit code %d, sent %.40q: %s", name, status, sent, &stderr)
		}
	}
}
