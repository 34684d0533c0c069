package httpapi_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

func TestOnlyPublicAndEarlyRoutesRespondBelowTheLevel(t *testing.T) {
	early := []string{"metrics", "get-cluster", "get-status", "whoami"}
	for name, state := range map[string]*fsm.State{
		"an old state":   httpapitest.NewAt("n1", fsm.OldestLevel-1).State(),
		"an empty state": fsm.NewMachine().State(),
	} {
		c := httpapitest.New("n1")
		c.Replace(state)
		a := newServerOn(t, c)

		for _, r := range httpapi.Routes() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second) // ends a stream that the gate has let through
			w := a.send(newRequest(r.Method, none.Replace(r.Path), "").WithContext(ctx))
			cancel()

			isRefused := w.Code == http.StatusServiceUnavailable && strings.Contains(w.Body.String(), "does not serve yet")
			isEarly := slices.Contains(early, r.ID)
			mustRespond := isEarly || r.ID == "acknowledge-loss" || r.Access == httpapi.Public
			if isRefused == mustRespond || (isEarly && w.Code != http.StatusOK) {
				t.Errorf("%s, %s: %d %.200s", name, r.ID, w.Code, w.Body)
			}
		}
	}
}

// gated is a cluster that lacks the level until a request waits for it.
type gated struct {
	*httpapitest.Cluster
	wait func(context.Context) error
}

func (g *gated) HasLevel() bool                       { return g.wait == nil }
func (g *gated) AwaitLevel(ctx context.Context) error { return g.wait(ctx) }

func newGatedAPI(t *testing.T) (*api, *gated) {
	g := &gated{}
	a := newAPI(t, func(c *httpapi.Config) {
		g.Cluster = c.Cluster.(*httpapitest.Cluster)
		c.Cluster, c.TokenFile = g, tokenFile(t, goodTokens)
	})
	return a, g
}

func TestRequestThatWaitedForTheLevelIsAdmittedAgain(t *testing.T) {
	a, g := newGatedAPI(t)
	a.cluster.Must(fsm.CloseCluster{Key: make([]byte, 32)})
	token := a.makeToken(`{"name":"ci","role":"viewer"}`)

	a.cluster.Unconfirmed.Store(true)
	g.wait = func(context.Context) error {
		a.cluster.Unconfirmed.Store(false)
		return nil
	}
	problem(t, a.do("GET", "/v1/groups/none", "", token), http.StatusNotFound, fsm.NotFound)

	g.wait = func(context.Context) error {
		a.cluster.Must(fsm.DeleteToken{Token: "ci"})
		return nil
	}
	problem(t, a.do("GET", "/v1/groups/web", "", token), http.StatusUnauthorized, fsm.Unauthorized)
}

func TestWaitForTheLevelEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, g := newGatedAPI(t)
		g.wait = func(ctx context.Context) error {
			<-ctx.Done()
			return fsm.Errorf(fsm.Unavailable, "node", "n1", "does not serve yet")
		}
		wantWait := func(want time.Duration) {
			t.Helper()
			began := time.Now()
			problem(t, a.do("GET", "/v1/groups", "", "Authorization: Bearer "+viewerToken), http.StatusServiceUnavailable, fsm.Unavailable)
			if waited := time.Since(began); waited != want {
				t.Errorf("the request waited %v, want %v", waited, want)
			}
		}

		wantWait(patience) // the write timeout
		time.AfterFunc(time.Second, func() { _ = a.server.Shutdown(context.Background()) })
		wantWait(time.Second)
	})
}
