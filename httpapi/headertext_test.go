package httpapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// The API repeats a request's ID and origin, and the media type of session data.
func TestHeadersRepeatNoControlCharacters(t *testing.T) {
	a := newAPI(t)
	a.cluster.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
	want[fsm.Group](t, a.do("PATCH", "/v1/groups/web", `{"service":{"stickiness":{"strategy":"shared"}}}`), http.StatusOK)

	const path = "/v1/groups/web/sessions/anna/data"
	if w := a.do("PUT", path, "x", "Content-Type: text/plain"); w.Code >= 300 {
		t.Fatalf("%d %s", w.Code, w.Body)
	}

	for _, text := range []string{"a\r\nX-Forged: 1", "a\x1b[2J", "a\u009b", "a\u202e"} {
		for _, header := range []string{client.HeaderRequestID, "Origin", "Content-Type"} {
			for _, method := range []string{"PUT", "GET"} {
				for name, values := range a.do(method, path, "x", header+": "+text).Header() {
					if strings.Contains(strings.Join(values, ""), text) {
						t.Errorf("%s with %s: the response has %s: %q", method, header, name, values)
					}
				}
			}
		}
	}
}
