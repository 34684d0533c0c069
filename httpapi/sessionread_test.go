package httpapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestAReadOfSessionDataSeesALogoutAtOnce(t *testing.T) {
	a, b, lag := newLagging(t)
	serve(a.cluster, fsm.StickyShared, 1)
	lag.catchUp()
	path := sessionPath("anna", "/data")
	expect := func(node *api, method, query, body string, status int) {
		t.Helper()
		if w := node.do(method, path+query, body); w.Code != status {
			t.Fatalf("%s %s: %d %s, want %d", method, query, w.Code, w.Body, status)
		}
	}

	expect(a, "PUT", "", "login", http.StatusCreated)
	expect(b, "GET", "", "", http.StatusOK)
	expect(a, "DELETE", "", "", http.StatusNoContent)
	expect(b, "GET", "?consistency=stale", "", http.StatusOK)
	expect(b, "GET", "?maxStale=1m", "", http.StatusOK)
	expect(b, "GET", "", "", http.StatusNotFound)

	a.cluster.ReadError = fsm.Errorf(fsm.NoLeader, "cluster", "", "has no leader")
	w := b.do("GET", path, "")
	if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "consistency=stale") {
		t.Errorf("without a quorum: %d %s", w.Code, w.Body)
	}
}
