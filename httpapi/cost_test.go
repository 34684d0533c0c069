//go:build !race

package httpapi_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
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
		who, template string
		limit         float64
	}{
		{atLevel(fsm.NewestLevel), "web", 64},
		{asCurl, "new", 65},
		{asCurl, "web", 74},
	} {
		req, w := newRequest("PUT", "/v1/templates/"+c.template, body, c.who), &blank{h: http.Header{}}
		got := testing.AllocsPerRun(1000, func() {
			clear(w.h)
			req.Body = io.NopCloser(strings.NewReader(body))
			server.ServeHTTP(w, req)
		})

		t.Logf("%s, template %s: %.0f allocations", c.who, c.template, got)
		if w.code != http.StatusOK || got > c.limit {
			t.Errorf("status %d; at most %.0f allocations are allowed", w.code, c.limit)
		}
	}
}
