package monitorcmd_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/monitorcmd"
	"github.com/pacelinehq/paceline/httpapi/signin"
)

func TestOnlyASignedInPageLearnsTheOuterAddresses(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	node := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer node.Close()
	c, err := client.New(client.Config{Endpoints: []string{node.URL}})
	check(err)

	var out strings.Builder
	machines := []command.OuterMachine{{Node: "m1", Address: netip.MustParseAddr("203.0.113.1")}}
	_, err = monitorcmd.UI{NoOpen: true, Machines: machines, Out: &out, Err: io.Discard}.Start(t.Context(), c)
	check(err)
	link := regexp.MustCompile(`(http://\S+)/ui/#login=(\w+)`).FindStringSubmatch(out.String())

	jar, err := cookiejar.New(nil)
	check(err)
	var session client.SignedIn
	ask := func(method, path string) string {
		req, err := http.NewRequestWithContext(t.Context(), method, link[1]+path, nil)
		check(err)
		req.Header.Set("Authorization", "Bearer "+link[2])
		req.Header.Set(signin.Header, session.Session)
		res, err := (&http.Client{Jar: jar}).Do(req)
		check(err)

		_ = json.NewDecoder(res.Body).Decode(&session) // only the sign-in returns one
		check(res.Body.Close())
		return res.Header.Get("Paceline-Machines")
	}

	if got := ask(http.MethodGet, "/ui/") + ask(http.MethodGet, "/v1/status") + ask(http.MethodPost, "/v1/session"); got != "" {
		t.Errorf("before the sign-in: %s", got)
	}
	if got, want := ask(http.MethodGet, "/v1/status"), `[{"node":"m1","address":"203.0.113.1"}]`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
