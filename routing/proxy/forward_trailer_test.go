package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestResponseTrailers(t *testing.T) {
	eachProtocol(t, fsm.Service{}, func(t *testing.T, f *fleet, do doFunc, _ roundTripper) {
		f.script("i1", answers("HTTP/1.1 200 OK\r\nTrailer: x-sum, Set-Cookie\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n"+
			"x-sum: 1\r\nX-Sum: 2\r\nSet-Cookie: a=b\r\nUnannounced: 3\r\n\r\n"))
		resp, err := do("GET", "/", nil)
		must(t, err)

		got := fmt.Sprint(statusAndBody(resp, nil), " ", resp.Trailer)
		if got != "200 ok map[Unannounced:[3] X-Sum:[1 2]]" {
			t.Errorf("got %s", got)
		}
	})
}

// Trailers are no way around the rules for the head.
func TestRequestTrailers(t *testing.T) {
	f := newFleet(t, fsm.Service{}, withTrust(true))
	f.handler("i1", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = fmt.Fprint(w, r.Trailer)
	})

	f.ask("PUT / HTTP/1.1\r\nHost: a.test\r\nConnection: x-hop\r\nTrailer: X-Sum, X-Real-IP\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n"+
		"X-Sum: 1\r\nX-Hop: 1\r\nX-Real-IP: 6.6.6.6\r\nX_Forwarded_For: 6.6.6.6\r\nForwarded: for=6.6.6.6\r\nPaceline-Session: x\r\nCookie: a=b\r\n\r\n").
		want(t, 200, "map[X-Sum:[1]]")

	tr := h2c.transport()
	defer tr.CloseIdleConnections()
	req, err := http.NewRequestWithContext(t.Context(), "PUT", "http://"+f.addr, io.MultiReader(strings.NewReader("hi")))
	must(t, err)
	req.Trailer = http.Header{"X-Sum": {"1"}, "X-Forwarded-For": {"6.6.6.6"}}
	got := statusAndBody(tr.RoundTrip(req))
	if got != "200 map[X-Sum:[1]]" {
		t.Errorf("by HTTP/2: %s", got)
	}
}
