package client_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/pacelinehq/paceline/client"
)

// TestRawIdempotencyKey checks that a raw write has a key, except where the node would refuse it.
func TestRawIdempotencyKey(t *testing.T) {
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write([]byte(r.Header.Get(client.HeaderIdempotencyKey)))
	}))
	defer echo.Close()
	c, err := client.New(client.Config{Endpoints: []string{echo.URL}, Token: "any"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	for path, keyed := range map[string]bool{
		"/v1/templates/web":                            true,
		"/v1/keyspaces/orders":                         true,
		"/v1/keyspaces/recover":                        true,
		"/v1/keyspaces/orders/keys/a/b?ttl=1h":         false,
		"/v1/keyspaces/orders/reshard":                 false,
		"/v1/keyspaces/orders/recover?acceptLoss=true": false,
		"/v1/stores/salvage?acceptLoss=true":           false,
	} {
		answer, err := c.Raw(t.Context(), http.MethodPut, path, nil)
		if err != nil || (len(answer.Body) > 0) != keyed {
			t.Errorf("%s: got %+v, %v; want a key: %v", path, answer, err, keyed)
		}
	}
}
