//go:build !race

package keyserver_test

import (
	"net/http"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/keyserver"
)

// TestAllocationsOfAWrite counts those of the protocol; the store has its own test. The limit is about a tenth above what it
// measures. The race detector would add its own.
func TestAllocationsOfAWrite(t *testing.T) {
	const limit = 30

	w := newWorld()
	w.old = w.Cluster.State()
	server := keyserver.New(w, w, w.home)
	request := durablekeys.Request{Token: w.token, Method: http.MethodPost, Path: "/7/k-42", Body: []byte(`{"revision":7,"values":{"count":8}}`)}

	var response durablekeys.Response
	got := testing.AllocsPerRun(1000, func() { response = server.Serve(t.Context(), request) })

	t.Logf("%.0f allocations", got)
	if response.Status != http.StatusOK || got > limit {
		t.Errorf("status %d; at most %d allocations are allowed", response.Status, limit)
	}
}
