package httpapi_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

const lockPath = "/v1/keyspaces/locks/keys/report"

// withStore runs a test in virtual time, against an API whose keyspace "locks" is in a real store.
func withStore(t *testing.T, test func(*testing.T, *api, httpapi.Keys), change ...func(*httpapi.Config)) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, nil, "n1")
		defer w.Close()
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "locks", Shards: 1}})

		// Until the shard serves, a request would block in its first read, and not in its wait for a change.
		keys := w.Nodes()["n1"].Store
		_, err := keys.Get(t.Context(), "locks", "report")
		must(t, err)

		test(t, newAPI(t, append(change, func(c *httpapi.Config) { c.Keys = keys })...), keys)
	})
}

// begin sends a request that is expected to block, and returns when it does.
func (a *api) begin(path string, headers ...string) <-chan *httptest.ResponseRecorder {
	response := make(chan *httptest.ResponseRecorder, 1)
	go func() { response <- a.do("GET", path, "", headers...) }()
	synctest.Wait()
	return response
}

func TestAKeyReadBlocks(t *testing.T) {
	const change, wait = 5 * time.Second, time.Minute
	put := func(a *api) { a.do("PUT", lockPath, "new") }
	remove := func(a *api) { a.do("DELETE", lockPath, "") }
	putOther := func(a *api) { a.do("PUT", lockPath+"2", "new") }

	for name, c := range map[string]struct {
		isAbsent      bool
		query, header string // REV stands for the key's revision
		change        func(*api)
		status        int
		body          string
		after         time.Duration
	}{
		"a write":            {query: "index=REV&wait=1m", change: put, status: 200, body: "new", after: change},
		"a deletion":         {query: "index=REV&wait=1m", change: remove, status: 404, after: change},
		"another key":        {query: "index=REV&wait=1m", change: putOther, status: 200, body: "old", after: wait},
		"the default wait":   {query: "index=REV", change: putOther, status: 200, body: "old", after: 30 * time.Second},
		"an old revision":    {query: "index=1&wait=1m", change: put, status: 200, body: "old"},
		"a creation":         {isAbsent: true, query: "index=0&wait=1m", change: put, status: 200, body: "new", after: change},
		"no creation":        {isAbsent: true, query: "index=0&wait=1m", change: putOther, status: 404, after: wait},
		"an earlier removal": {isAbsent: true, query: "index=7&wait=1m", change: put, status: 404},
		"an ETag":            {query: "index=3&wait=1m", header: `If-None-Match: "REV"`, change: put, status: 200, body: "new", after: change},
		"an ETag that lasts": {query: "wait=1m", header: `If-None-Match: "REV"`, change: putOther, status: 304, after: wait},
		"a weak read":        {query: "index=REV&wait=1m&maxStale=1m", change: put, status: 200, body: "new", after: change},
		"no revision":        {query: "wait=1m", change: put, status: 200, body: "old"},
		"too long":           {query: "index=REV&wait=11m", change: put, status: 422},
	} {
		t.Run(name, func(t *testing.T) {
			withStore(t, func(t *testing.T, a *api, _ httpapi.Keys) {
				info := want[client.KeyInfo](t, a.do("PUT", lockPath, "old"), 200)
				if c.isAbsent {
					remove(a)
				}
				fill := strings.NewReplacer("REV", fmt.Sprint(info.Revision)).Replace
				var headers []string
				if c.header != "" {
					headers = append(headers, fill(c.header))
				}

				began := time.Now()
				defer time.AfterFunc(change, func() { c.change(a) }).Stop()
				w := a.do("GET", lockPath+"?"+fill(c.query), "", headers...)
				took := time.Since(began).Round(time.Second)
				if w.Code != c.status || took != c.after || (c.body != "" && w.Body.String() != c.body) {
					t.Errorf("%d %q after %s, want %d %q after %s", w.Code, w.Body, took, c.status, c.body, c.after)
				}
			})
		})
	}
}

func TestARevokedTokenGetsNoLaterValue(t *testing.T) {
	withStore(t, func(t *testing.T, a *api, keys httpapi.Keys) {
		a.cluster.Secure()
		const admin = "Authorization: Bearer " + adminToken
		w := a.do("POST", "/v1/tokens", `{"name":"app","role":"viewer","data":["locks:r"]}`, admin)
		token := want[client.NewToken](t, w, w.Code)

		response := a.begin(lockPath+"?index=0&wait=1m", "Authorization: Bearer "+token.Token)
		a.do("DELETE", "/v1/tokens/app", "", admin)
		_, err := keys.Put(t.Context(), "locks", "report", []byte("secret"), 0, nil)
		must(t, err)
		problem(t, <-response, http.StatusUnauthorized, fsm.Unauthorized)
	}, func(c *httpapi.Config) { c.TokenFile = tokenFile(t, goodTokens) })
}

func TestWaitKey(t *testing.T) {
	withStore(t, func(t *testing.T, a *api, _ httpapi.Keys) {
		c, err := client.New(client.Config{Endpoints: []string{"n1:7700"}, HTTP: httptest.NewTestServer(t, a.server).Client()})
		must(t, err)

		time.AfterFunc(3*time.Minute, func() { a.do("PUT", lockPath+"?ttl=3m", "me") }) // longer than one read waits
		value, held, err := c.WaitKey(t.Context(), "locks", "report", 0)
		if err != nil || string(value) != "me" || held.Revision == 0 {
			t.Fatalf("the new key is %q, %+v, %v", value, held, err)
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, _, err := c.WaitKey(ctx, "locks", "report", held.Revision); client.CodeOf(err) != client.CodeTimeout {
			t.Errorf("the deadline gives %v", err)
		}
		if _, info, err := c.WaitKey(t.Context(), "locks", "report", held.Revision); err != nil || info.Revision != 0 {
			t.Errorf("the expired key is %+v, %v", info, err)
		}
		if _, _, err := c.WaitKey(t.Context(), "none", "report", 1); client.CodeOf(err) != fsm.NotFound {
			t.Errorf("a missing keyspace gives %v", err)
		}
	})
}
