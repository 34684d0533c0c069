package source_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/app/source"
	"github.com/pacelinehq/paceline/durablekeys"
)

func TestTheRelayChecksAndReplacesTheSecret(t *testing.T) {
	for name, c := range map[string]struct{ secret, method, given, want string }{
		"a turn":                    {"right", http.MethodPost, "right", "the child's"},
		"a wrong secret":            {"right", http.MethodPost, "wrong", "refused"},
		"no secret":                 {"right", http.MethodPost, "", "refused"},
		"a stream":                  {"right", http.MethodGet, "", ""},
		"a GET with a secret":       {"right", http.MethodGet, "wrong", "wrong"},
		"an instance without one":   {"", http.MethodPost, "any", "the child's"},
		"a client's POST, no turns": {"", http.MethodPost, "", ""},
	} {
		got := "refused"
		check, childSecret := source.CheckTurns(c.secret, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			got = r.Header.Get(durablekeys.TurnSecretHeader)
		}))

		request := httptest.NewRequestWithContext(t.Context(), c.method, "/", nil)
		request.Header.Set(durablekeys.TurnSecretHeader, c.given)
		check.ServeHTTP(httptest.NewRecorder(), request)

		if got = strings.ReplaceAll(got, childSecret, "the child's"); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
