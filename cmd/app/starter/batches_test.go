//go:build linux

package starter_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/cmd/app/starter"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

func TestStartersHandleBatches(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, l := range starter.Languages {
		t.Run(l.Name, func(t *testing.T) {
			program := writeStarterWith(t, l, callers[l.Name])
			dir := strings.TrimSuffix(program, filepath.Clean(l.Command))
			settings, err := os.ReadFile(filepath.Join(dir, "paceline.yaml"))
			must(t, err)

			declares := strings.Contains(string(settings), "\nhandles: [batches]")
			if declares != (l.Name != "php") {
				t.Fatalf("it declares batches: %t", declares)
			}
			if declares {
				handlesABatch(t, start(t, program, "127.0.0.1"))
			}
		})
	}
}

// handlesABatch sends a slow turn, and after it a quick one, a failing one, and two that cannot be parsed.
func handlesABatch(t *testing.T, url string) {
	mayEnd := make(chan struct{})
	provider := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-mayEnd }))
	defer provider.Close()
	end := sync.OnceFunc(func() { close(mayEnd) })
	defer end()

	batch := fmt.Sprintf(`10 {"kind": "task", "body": %q}
11 {"kind": "request", "body": "a b`+"\u2028\u0085"+`c"}
12 {"kind": "task", "body": "no URL"}
13 {"kind":
14 `+"\xff\n", provider.URL)
	client := http.Client{Timeout: deadline}
	defer client.CloseIdleConnections()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(batch))
	must(t, err)
	req.Header.Set("Content-Type", turnjson.BatchType)
	resp, err := client.Do(req)
	must(t, err)
	defer resp.Body.Close()

	lines := bufio.NewReader(resp.Body)
	wantLines := func(want ...string) {
		t.Helper()
		var got []string
		for range want {
			line, err := lines.ReadString('\n')
			must(t, err)
			got = append(got, strings.Replace(line, `": "`, `":"`, 1))
		}
		if slices.Sort(got); resp.StatusCode != http.StatusOK || !slices.Equal(got, want) {
			t.Fatalf("got %s with %q, want %q", resp.Status, got, want)
		}
	}

	const done = ` {"result":"done"}` + "\n"
	wantLines("11"+done, "12 failed\n", "13 failed\n", "14 failed\n")
	end()
	wantLines("10" + done)
	if rest, err := io.ReadAll(lines); len(rest) > 0 || err != nil {
		t.Errorf("the response ends with %q: %v", rest, err)
	}
}
