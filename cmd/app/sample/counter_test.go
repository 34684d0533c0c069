package sample_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

// TestCounterFollowsTheProtocol gives the counter a storage that refuses its writes in turn. The n-th read finds the count n.
func TestCounterFollowsTheProtocol(t *testing.T) {
	const path = "/3/k-a%2Fb"
	const first, second = `{"revision":1,"values":{"count":2}}`, `{"revision":2,"values":{"count":3}}`

	for name, c := range map[string]struct {
		method   string
		statuses []int // of the writes
		writes   []string
		want     string
	}{
		"a read":             {"GET", nil, nil, `200 {"count":1,"instance":"i1","node":"n1"}`},
		"an increment":       {"POST", []int{200}, []string{first}, `200 {"count":2,`},
		"another was first":  {"POST", []int{412, 200}, []string{first, second}, `200 {"count":3,`},
		"the key has moved":  {"POST", []int{421}, []string{first}, "421"},
		"an unknown outcome": {"POST", []int{500}, []string{first}, "500"},
	} {
		t.Run(name, func(t *testing.T) {
			var reads int
			var writes []string
			storage := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.RequestURI != "/state"+path || r.Header.Get("Authorization") != "Bearer secret":
					w.WriteHeader(http.StatusForbidden)
				case r.Method == http.MethodGet:
					reads++
					_, _ = fmt.Fprintf(w, `{"revision":%d,"values":{"count":%[1]d}}`, reads)
				default:
					body, _ := io.ReadAll(r.Body)
					writes = append(writes, string(body))
					w.WriteHeader(c.statuses[min(len(writes), len(c.statuses))-1])
				}
			}))
			defer storage.Close()
			r := start(t, "PACELINE_STATE="+storage.URL+"/state", "PACELINE_TOKEN=secret")

			req, err := http.NewRequestWithContext(t.Context(), c.method, r.url+"/counters/a", nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("Paceline-Shard-State", path)
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(resp.Body)
			_ = resp.Body.Close()
			storage.Close() // its handlers have ended

			if got := fmt.Sprintf("%d %s", resp.StatusCode, body); !strings.HasPrefix(got, c.want) || !slices.Equal(writes, c.writes) {
				t.Errorf("got %q after the writes %q, want %q after %q", got, writes, c.want, c.writes)
			}
		})
	}
}

func TestCounterWithoutDurableKeysNamesTheFlag(t *testing.T) {
	if code, body := start(t).get("/counters/a"); code != http.StatusNotFound || !strings.Contains(body, "--durable") {
		t.Errorf("got %d %q", code, body)
	}
}
