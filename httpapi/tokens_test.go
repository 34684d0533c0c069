package httpapi_test

import (
	"bufio"
	"crypto/ed25519"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/input/textfile/textfiletest"
)

// newClosed is an API in a closed cluster, whose node's own token is "own".
func newClosed(t *testing.T) *api {
	a := newAPI(t, func(c *httpapi.Config) { c.OwnToken, c.TokenFile = "own-token-of-n1", tokenFile(t, goodTokens) })
	a.cluster.Must(fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize)})
	return a
}

// makeToken has an admin make a token, and returns the header that carries it.
func (a *api) makeToken(body string) (header string) {
	a.t.Helper()
	w := a.do("POST", "/v1/tokens", body, "Authorization: Bearer "+adminToken)
	var made client.NewToken
	if err := json.Unmarshal(w.Body.Bytes(), &made); err != nil || w.Code != http.StatusCreated {
		a.t.Fatalf("%d %s", w.Code, w.Body)
	}
	return "Authorization: Bearer " + made.Token
}

// Every route × a token that is none any more, or is for something else.
func TestDeniedByDefault(t *testing.T) {
	a := newClosed(t)
	expired := a.makeToken(`{"name":"expired","role":"admin","ttl":"1ns"}`)
	revoked := a.makeToken(`{"name":"revoked","role":"admin"}`)
	if w := a.do("DELETE", "/v1/tokens/revoked", "", "Authorization: Bearer "+adminToken); w.Code != http.StatusNoContent {
		t.Fatal(w.Body)
	}
	limited := a.makeToken(`{"name":"shop","role":"deployer","groups":["shop-*"]}`)
	other := "Authorization: Bearer pl_ci_" + strings.Repeat("A", 43)
	a.cluster.Group("shop-web", nil)
	instance := ""
	for id, i := range a.cluster.State().Instances.All() {
		if i.Group == "web" {
			instance = id
		}
	}
	own := strings.NewReplacer("{group}", "shop-web", "{template}", "shop-web", "{policy}", "none", "{service}", "shop-web", "{session}", "s", "{keyspace}", "shop-carts")
	for _, r := range httpapi.Routes() {
		if r.Access == httpapi.Public {
			continue
		}
		for what, token := range map[string]string{"expired": expired, "revoked": revoked, "of another cluster": other} {
			if w := a.do(r.Method, none.Replace(r.Path), "", token); w.Code != http.StatusUnauthorized {
				t.Errorf("%s with a token %s: %d %s", r.ID, what, w.Code, w.Body)
			}
		}
		if rank[r.Access] < rank[httpapi.Operator] && r.Data == "" {
			continue
		}
		if r.ID == "put-artifact" || r.ID == "keep-artifact" { // an artifact is of no group; its use is checked
			continue
		}
		if r.ID == "plan" || r.ID == "apply" { // see TestKindAccess
			continue
		}
		theirs := strings.Replace(r.Path, "{instance}", instance, 1)
		problem(t, a.do(r.Method, none.Replace(theirs), "", limited), http.StatusForbidden, fsm.Forbidden)
		if path := own.Replace(r.Path); r.Data == "" && r.Access != httpapi.Admin && path != r.Path && !strings.Contains(path, "{") {
			if w := a.do(r.Method, path, "", limited); w.Code == http.StatusForbidden {
				t.Errorf("%s is closed to a token for its group: %s", r.ID, w.Body)
			}
		}
	}
}

func TestTokensAreListedWithoutSecrets(t *testing.T) {
	a := newClosed(t)
	header := a.makeToken(`{"name":"ci","role":"deployer","data":["orders:r"],"ttl":"1h"}`)
	got := a.do("GET", "/v1/tokens", "", "Authorization: Bearer "+adminToken).Body.String()
	if !strings.Contains(got, `"name":"ci","role":"deployer","data":["orders:r"]`) || strings.Contains(got, "hash") || strings.Contains(got, strings.TrimPrefix(header, "Authorization: Bearer ")) {
		t.Errorf("got %s", got)
	}
	// Activities tell who it was.
	a.do("POST", "/v1/groups/web/scale", `{"desired":4}`, header)
	for _, act := range a.cluster.State().Activities.Backward("web/") {
		if act.Actor != "token ci" {
			t.Errorf("the actor is %q", act.Actor)
		}
		break
	}
	if w := a.do("POST", "/v1/tokens", `{"name":"ci","role":"root"}`, "Authorization: Bearer "+adminToken); w.Code != http.StatusConflict {
		t.Errorf("a token was replaced: %d %s", w.Code, w.Body)
	}
}

// The node's own token is for programs of its machine.
func TestOwnToken(t *testing.T) {
	a := newClosed(t)
	for from, code := range map[string]int{"127.0.0.1:5": 200, "[::1]:5": 200, "10.0.0.9:5": 401} {
		r := httptest.NewRequestWithContext(t.Context(), "GET", "/v1/tokens", nil)
		r.RemoteAddr = from
		r.Header.Set("Authorization", "Bearer own-token-of-n1")
		w := httptest.NewRecorder()
		a.server.ServeHTTP(w, r)
		if w.Code != code {
			t.Errorf("from %s: %d, expected %d", from, w.Code, code)
		}
	}
}

// A browser's cookie opens nothing without the half that the page has, and the other way
// round.
func TestSessions(t *testing.T) {
	a := newClosed(t)
	token := a.makeToken(`{"name":"anna","role":"operator"}`)
	w := a.do("POST", "/v1/session", "", token)
	var in client.SignedIn
	must(t, json.Unmarshal(w.Body.Bytes(), &in))
	set := w.Result().Cookies()[0]
	if !set.HttpOnly || set.SameSite != http.SameSiteStrictMode {
		t.Errorf("the cookie is %+v", set)
	}
	cookie, half := "Cookie: "+set.Name+"="+set.Value, "Paceline-Session: "+in.Session
	status := func(headers ...string) int { return a.do("GET", "/v1/groups", "", headers...).Code }
	if both, one, other := status(cookie, half), status(cookie), status(half); both != 200 || one != 401 || other != 401 {
		t.Errorf("both halves: %d, the cookie: %d, the page's: %d", both, one, other)
	}
	if got := status("Cookie: "+set.Name+"=x", half); got != 401 {
		t.Errorf("with a wrong cookie: %d", got)
	}
	a.do("DELETE", "/v1/tokens/anna", "", "Authorization: Bearer "+adminToken)
	if got := status(cookie, half); got != 401 {
		t.Errorf("after the token was revoked: %d", got)
	}
	w = a.do("POST", "/v1/session", "", "Authorization: Bearer "+viewerToken)
	must(t, json.Unmarshal(w.Body.Bytes(), &in))
	set = w.Result().Cookies()[0]
	cookie, half = "Cookie: "+set.Name+"="+set.Value, "Paceline-Session: "+in.Session
	if before, out, after := status(cookie, half), a.do("DELETE", "/v1/session", "", cookie, half).Code, status(cookie, half); before != 200 || out != 204 || after != 401 {
		t.Errorf("signed in: %d, signing out: %d, then: %d", before, out, after)
	}
}

// stoppedClock is a cluster whose time stands still, as it does for a node that is off.
type stoppedClock struct {
	httpapi.Cluster
	at *atomic.Pointer[time.Time]
}

func (c stoppedClock) Now() time.Time { return *c.at.Load() }

func TestTokenExpiresWhileItsNodeIsOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var clusterTime atomic.Pointer[time.Time]
		clusterTime.Store(new(time.Now()))
		a := newAPI(t, func(c *httpapi.Config) {
			c.TokenFile = tokenFile(t, goodTokens)
			c.Cluster = stoppedClock{c.Cluster, &clusterTime}
		})
		a.cluster.Must(fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize)})
		due := a.makeToken(`{"name":"due","role":"viewer","ttl":"1s"}`)
		short := a.makeToken(`{"name":"short","role":"viewer","ttl":"30s"}`)
		long := a.makeToken(`{"name":"long","role":"viewer","ttl":"1h"}`)
		<-time.After(time.Minute)

		for _, c := range []struct {
			name, token string
			age         time.Duration
			want        int
		}{
			{"it has expired meanwhile", short, time.Minute, http.StatusServiceUnavailable},
			{"it has not expired", long, time.Minute, http.StatusOK},
			{"the leader's time is old too", short, 0, http.StatusServiceUnavailable},
			{"cluster time has nearly reached its end", due, 0, http.StatusUnauthorized},
		} {
			a.cluster.Grow(c.age)
			if w := a.do("GET", "/v1/groups?consistency=stale", "", c.token); w.Code != c.want {
				t.Fatalf("%s: %d, want %d: %s", c.name, w.Code, c.want, w.Body)
			}
		}

		brief := a.makeToken(`{"name":"brief","role":"viewer","ttl":"3s"}`)
		created := time.Now()
		if w := <-a.begin("/v1/events", brief, "Accept: text/event-stream"); w.Code != http.StatusOK || time.Since(created) != 3*time.Second {
			t.Errorf("the stream of a token for 3s ended with %d after %v", w.Code, time.Since(created))
		}

		stream := a.begin("/v1/events", long, "Accept: text/event-stream")
		clusterTime.Store(new(time.Now().Add(time.Hour)))
		stepped := time.Now()
		if w := <-stream; w.Code != http.StatusOK || time.Since(stepped) > httpapi.DataPatience {
			t.Errorf("the stream ended with %d, %v after the time had stepped past its token's end", w.Code, time.Since(stepped))
		}
	})
}

// What a token has begun ends with it.
func TestStreamsEndWithTheirToken(t *testing.T) {
	a := newClosed(t)
	l := httptest.NewServer(a.server)
	defer l.Close()
	for end, token := range map[string]string{
		"revoked": a.makeToken(`{"name":"anna","role":"viewer"}`),
		"expired": a.makeToken(`{"name":"short","role":"viewer","ttl":"300ms"}`),
	} {
		r, err := http.NewRequestWithContext(t.Context(), "GET", l.URL+"/v1/events", nil)
		must(t, err)
		_, text, _ := strings.Cut(token, ": ")
		r.Header.Set("Authorization", text)
		r.Header.Set("Accept", "text/event-stream")
		res, err := http.DefaultClient.Do(r)
		must(t, err)
		defer res.Body.Close()
		if res.StatusCode != 200 && end != "expired" {
			t.Fatalf("the stream of the token that will be %s: %d", end, res.StatusCode)
		}
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			for in := bufio.NewScanner(res.Body); in.Scan(); {
			}
		}()
		if end == "revoked" {
			a.do("DELETE", "/v1/tokens/anna", "", "Authorization: Bearer "+adminToken)
		}
		select {
		case <-ended:
		case <-time.After(patience):
			t.Errorf("the stream of a token goes on after it was %s", end)
		}
	}
}

func TestTokenFileInEveryForm(t *testing.T) {
	path := tokenFile(t, goodTokens)
	a := newAPI(t, func(c *httpapi.Config) { c.TokenFile = path })
	const token = "token-of-the-new-file"

	forms := textfiletest.Forms("viewer:" + token + "\n# for Zoë\n")
	forms = append(forms, textfiletest.Form{Name: "comment in Latin-1", Data: []byte("# for Zo\xeb\nviewer:" + token)},
		textfiletest.Form{Name: "joined files", Data: []byte("\ufeff# one\r\n\ufeffviewer:" + token)},
		textfiletest.Form{Name: "above 64 KiB", Data: []byte("viewer:" + token + strings.Repeat("\n# more", 10_000))})
	for _, form := range forms {
		must(t, os.WriteFile(path, form.Data, 0o600))
		err := a.server.Reload()
		if w := a.do("GET", "/v1/groups", "", "Authorization: Bearer "+token); err != nil || w.Code != http.StatusOK {
			t.Errorf("%s: %d, %v", form.Name, w.Code, err)
		}
	}

	must(t, os.WriteFile(path, []byte(goodTokens+strings.Repeat("# more\n", 1<<20)), 0o600))
	if err := a.server.Reload(); err == nil || !strings.Contains(err.Error(), "limit of 4 MiB") {
		t.Errorf("a file past the limit: %v", err)
	}
}
