package httpapi_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
)

func TestKeys(t *testing.T) {
	a := newAPI(t)
	const alice, bob = "/v1/keyspaces/orders/keys/alice", "/v1/keyspaces/orders/keys/bob"
	for _, c := range []struct {
		method, path, body string
		headers            []string
		status             int
		says               string
	}{
		{"GET", alice, "", nil, 200, "42"},
		{"GET", bob, "", nil, 404, "does not exist"},
		{"GET", "/v1/keyspaces/none/keys/alice", "", nil, 404, "none"},
		{"PUT", alice, "43", nil, 200, `"revision":8`},
		{"PUT", alice + "?ttl=1h", "43", []string{`If-Match: "7"`}, 200, `"revision":8`},
		{"PUT", alice, "43", []string{`If-Match: "6"`}, 412, "stale_revision"},
		{"PUT", alice, "43", []string{"If-None-Match: *"}, 412, "already exists"},
		{"PUT", bob, "43", []string{"If-Match: *"}, 412, "does not exist"},
		{"PUT", alice + "?ttl=soon", "43", nil, 422, "ttl"},
		{"PUT", alice, "43", []string{"Idempotency-Key: x"}, 422, "is not supported for keys"},
		{"PUT", alice, strings.Repeat("x", 1<<20+1), nil, 413, "value"},
		{"DELETE", alice, "", nil, 204, ""},
		{"DELETE", bob, "", nil, 404, "does not exist"},
		{"GET", "/v1/keyspaces/orders/keys?prefix=a", "", nil, 200, `"value":"42"`},
		{"GET", alice + "?consistency=eventual", "", nil, 200, "42"},
		{"GET", alice + "?consistency=stale", "", nil, 422, "must be one of strong, weak, eventual"},
		{"GET", "/v1/keyspaces/carts/keys/alice?consistency=strong", "", nil, 409, "not_offered"},
		{"PUT", "/v1/keyspaces/carts/keys/alice?consistency=strong", "43", nil, 409, "not_offered"},
	} {
		w := a.do(c.method, c.path, c.body, c.headers...)
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.says) {
			t.Errorf("%s %s %v: %d %s; want %d with %q", c.method, c.path, c.headers, w.Code, w.Body, c.status, c.says)
		}
	}
	if w := a.do("GET", alice, ""); w.Header().Get("ETag") != `"7"` || w.Header().Get(client.HeaderExpiresAt) == "" || w.Header().Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("headers: %v", w.Header())
	}
}
