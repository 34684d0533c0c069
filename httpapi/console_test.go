package httpapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// The API of this test needs no token, so nothing else would stop a page.
func TestNoPageOpensAConsole(t *testing.T) {
	a := newAPI(t)
	for _, origin := range []string{"https://pages.example", "http://127.0.0.1", "null"} {
		w := a.do(http.MethodGet, "/v1/groups/web/console", "", "Connection: Upgrade", "Upgrade: websocket", "Origin: "+origin)
		problem(t, w, http.StatusForbidden, fsm.Forbidden)
	}
}

func TestAConsoleNeedsAWebSocket(t *testing.T) {
	if w := newAPI(t).do(http.MethodGet, "/v1/groups/web/console", ""); w.Code/100 != 4 || !strings.Contains(w.Body.String(), "WebSocket") {
		t.Errorf("%d: %s", w.Code, w.Body)
	}
}
