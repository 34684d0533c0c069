//go:build !race

package httpapi_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// TestAllocationsOfAPut counts those of the handler alone. The limits are about a tenth above what it measures.
// The race detector would add its own.
func TestAllocationsOfAPut(t *testing.T) {
	cluster := httpapitest.New("n1")
	httpapitest.Web(cluster)
	server, err := httpapi.New(httpapi.Config{
		Node: "n1", Cluster: &instant{Cluster: cluster}, Status: func() client.ClusterStatus { return client.ClusterStatus{} }, Open: httpapitest.Open,
	})
	must(t, err)

	body := `{"driver":"process","command":"@sample","labels":{"note":"` + strings.Repeat("x", 100) + `"}}`
	for _, c := range []struct {
		template string
		limit    float64
	}{
		{"new", 64},
		{"web", 64},
	} {
		req, w := newRequest("PUT", "/v1/templates/"+c.template, body), &blank{h: http.Header{}}
		got := testing.AllocsPerRun(1000, func() {
			clear(w.h)
			req.Body = io.NopCloser(strings.NewReader(body))
			server.ServeHTTP(w, req)
		})

		t.Logf("template %s: %.0f allocations", c.template, got)
		if w.code != http.StatusOK || got > c.limit {
			t.Errorf("status %d; at most %.0f allocations are allowed", w.code, c.limit)
		}
	}
}
