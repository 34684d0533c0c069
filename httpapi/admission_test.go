package httpapi_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// smallLimit has a reserve of 4.
const smallLimit = 16

const ownShards = "/v1/instances/01OWNER/shards"

func withSmallLimit(c *httpapi.Config) { c.Connections = smallLimit }

// waitsFor returns a path that blocks until the state changes.
func waitsFor(a *api, path string) string {
	return fmt.Sprintf("%s?wait=10m&index=%d", path, a.cluster.State().Index())
}

func awaitWaits(t *testing.T, a *api, want int) {
	t.Helper()
	await(t, fmt.Sprint(want, " waiting requests"), func() bool {
		used := 0
		for _, u := range a.server.Waits() {
			used += u.Used
		}
		return used == want
	})
}

// wantStatus reads a whole response.
func (l *line) wantStatus(want int) {
	l.t.Helper()
	if got := l.status(); got != want {
		l.t.Fatalf("the status is %d, want %d", got, want)
	}
}

func TestWaitsLeaveConnectionsFree(t *testing.T) {
	if limits.MaxWatchers+limits.MaxBlocked+httpapi.MaxStreams >= httpapi.DefaultConnections {
		t.Error("those who wait can take every connection")
	}
}

func TestOneTokenCannotTakeAllWaits(t *testing.T) {
	for pool, wait := range map[string]func(a *api, l *line, token string){
		"blocking reads":   func(a *api, l *line, token string) { l.ask("GET", waitsFor(a, "/v1/groups"), token) },
		"open streams":     func(_ *api, l *line, token string) { l.ask("GET", "/v1/events", stream, token) },
		"service watchers": func(a *api, l *line, token string) { l.ask("GET", web(a, "10m"), token) },
	} {
		t.Run(pool, func(t *testing.T) {
			a := newAPI(t, func(c *httpapi.Config) { c.TokenFile = tokenFile(t, goodTokens+"viewer:another-viewers-token\n") })
			a.server.LimitWaits(smallLimit)
			dial := listening(t, a)

			first := dial()
			wait(a, first, asViewer)
			for range smallLimit - 1 {
				wait(a, dial(), asViewer)
			}
			awaitWaits(t, a, smallLimit)

			excess := dial()
			wait(a, excess, asViewer)
			excess.wantStatus(http.StatusTooManyRequests)
			for _, u := range a.server.Waits() {
				if u.FullSince.IsZero() == (u.Name == pool) {
					t.Errorf("the usage is %+v", u)
				}
			}

			_ = first.conn.Close()
			awaitWaits(t, a, smallLimit-1)
			wait(a, excess, asViewer)
			awaitWaits(t, a, smallLimit)

			wait(a, dial(), "Authorization: Bearer another-viewers-token")
			awaitWaits(t, a, smallLimit+1)
		})
	}
}

func TestOneTokenCannotTakeAllConnections(t *testing.T) {
	tier.Require(t, tier.CI)
	asOperator := "Authorization: Bearer " + operatorToken
	for name, hold := range map[string]func(a *api, l *line){
		"waits":   func(a *api, l *line) { l.ask("GET", waitsFor(a, "/v1/groups"), asOperator) },
		"streams": func(_ *api, l *line) { l.ask("GET", "/v1/events", stream, asOperator) },
		"idle":    func(_ *api, l *line) { l.ask("GET", "/v1/groups", asOperator) },
		"refused": func(_ *api, l *line) { l.ask("GET", "/v1/tokens", asOperator) },
		"slow bodies": func(_ *api, l *line) {
			l.ask("POST", "/v1/groups/cart/metrics", asOperator, "Content-Type: application/json", "Content-Length: 100")
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := newGuarded(t, withSmallLimit)
			owner, _ := launchWithToken(a, "cart", "01OWNER")
			dial := listening(t, a)

			for range smallLimit {
				hold(a, dial())
			}
			await(t, "a full port", func() bool { return a.server.Connections().IsFull })

			for range smallLimit {
				excess := dial()
				hold(a, excess)
				excess.wantStatus(http.StatusTooManyRequests)
				if _, err := excess.r.ReadByte(); err != io.EOF {
					t.Fatalf("a refused connection got %v", err)
				}
			}

			for path, token := range map[string]string{ownShards: "Authorization: Bearer " + owner, "/v1/status": asAdmin, "/readyz": "Accept: */*"} {
				l := dial()
				l.ask("GET", path, token)
				l.wantStatus(http.StatusOK)
			}
			if metrics := a.do("GET", "/metrics", "", asAdmin).Body.String(); !strings.Contains(metrics, "paceline_http_limit_refusals_total 16\n") {
				t.Error("the refusals are not counted")
			}
		})
	}
}

// floodedAPI has a viewer's token from a file on all its connections, and a function that replaces the file.
func floodedAPI(t *testing.T) (dial func() *line, flood []*line, reload func(tokens string)) {
	file := tokenFile(t, "viewer:"+viewerToken+"\n")
	a := newAPI(t, withSmallLimit, func(c *httpapi.Config) { c.TokenFile = file })
	dial = listening(t, a)
	for range smallLimit {
		l := dial()
		l.ask("GET", "/v1/groups", asViewer)
		l.wantStatus(http.StatusOK)
		flood = append(flood, l)
	}

	return dial, flood, func(tokens string) {
		must(t, os.WriteFile(file, []byte(tokens), 0o600))
		must(t, a.server.Reload())
	}
}

func TestARevokedTokenLosesItsConnections(t *testing.T) {
	_, flood, reload := floodedAPI(t)
	reload("admin:" + adminToken + "\n")

	for _, l := range flood {
		l.ask("GET", "/v1/groups", asViewer)
		res, err := http.ReadResponse(l.r, nil)
		must(t, err)
		must(t, res.Body.Close())
		if res.StatusCode != http.StatusUnauthorized || !res.Close {
			t.Fatalf("the status is %d, and closing is %t", res.StatusCode, res.Close)
		}
	}
}

func TestAReloadKeepsTheTokensOfAFileApart(t *testing.T) {
	dial, _, reload := floodedAPI(t)
	reload("viewer:another-viewers-token\nviewer:" + viewerToken + "\n")

	other := dial()
	other.ask("GET", "/v1/groups", "Authorization: Bearer another-viewers-token")
	other.wantStatus(http.StatusOK)

	excess := dial()
	excess.ask("GET", "/v1/groups", asViewer)
	excess.wantStatus(http.StatusTooManyRequests)
}

func TestOneTokenCannotFillTheAPIOverHTTP2(t *testing.T) {
	secure, roots := withHTTP2(t)
	a := newGuarded(t, secure, withSmallLimit)
	a.server.LimitWaits(smallLimit)
	owner, _ := launchWithToken(a, "cart", "01OWNER")

	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	serveOn(t, a, l)

	connect := func() *http.Transport {
		transport := &http.Transport{ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "n1"}}
		t.Cleanup(transport.CloseIdleConnections)
		return transport
	}
	get := func(over *http.Transport, path, token string) int {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+l.Addr().String()+path, nil)
		req.Header.Set("Authorization", "Bearer "+token)

		res, err := over.RoundTrip(req)
		if err != nil {
			return 0
		}
		_ = res.Body.Close()
		return res.StatusCode
	}
	wantGet := func(over *http.Transport, path, token string, want int) {
		t.Helper()
		if got := get(over, path, token); got != want {
			t.Fatalf("%s: the status is %d, want %d", path, got, want)
		}
	}

	shared := connect()
	wantGet(shared, "/v1/groups", viewerToken, http.StatusOK)
	for range smallLimit - 1 {
		wantGet(connect(), "/v1/groups", viewerToken, http.StatusOK)
	}
	wantGet(connect(), "/v1/groups", viewerToken, http.StatusTooManyRequests)

	statuses := make(chan int, smallLimit+1)
	for range smallLimit {
		go func() { statuses <- get(shared, waitsFor(a, "/v1/groups"), viewerToken) }()
	}
	awaitWaits(t, a, smallLimit)
	wantGet(shared, waitsFor(a, "/v1/groups"), viewerToken, http.StatusTooManyRequests)

	owners := connect()
	go func() { statuses <- get(owners, waitsFor(a, ownShards), owner) }()
	awaitWaits(t, a, smallLimit+1)

	a.cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "carts", Owners: "cart"}})
	for range smallLimit + 1 {
		if got := <-statuses; got != http.StatusOK {
			t.Errorf("a wait ends with %d", got)
		}
	}
}

func TestOwnersGetThroughAnOpenAPI(t *testing.T) {
	a := newAPI(t, withSmallLimit)
	launchWithToken(a, "web", "01OWNER")
	dial := listening(t, a)

	for range smallLimit {
		dial().ask("GET", waitsFor(a, "/v1/groups"))
	}
	awaitWaits(t, a, smallLimit)

	excess := dial()
	excess.ask("GET", waitsFor(a, "/v1/groups"))
	excess.wantStatus(http.StatusTooManyRequests)

	dial().ask("GET", waitsFor(a, ownShards))
	awaitWaits(t, a, smallLimit+1)
}
