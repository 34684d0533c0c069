package httpapi_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
)

// All times are virtual.
func TestANodeThatLosesTheClusterEndsWaits(t *testing.T) {
	for name, c := range map[string]struct {
		path, header string
		status       int
		ending       string
	}{
		"events":           {"/v1/events?type=group", stream, 200, "\n\n: stream.stale: node n1 "},
		"a service stream": {"/v1/services/web", stream, 200, "\n\n: stream.stale: node n1 "},
		"a service read":   {"/v1/services/web?index=INDEX&wait=10m", "Accept: */*", 200, `"endpoints"`},
		"a list":           {"/v1/groups?index=INDEX&wait=10m", "Accept: */*", 200, `"items"`},
		"a resource":       {"/v1/groups/web?index=INDEX&wait=10m", "If-None-Match: ETAG", 304, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newAPI(t)
				synctest.Wait()
				etag := a.do("GET", "/v1/groups/web", "").Header().Get("ETag")
				fill := strings.NewReplacer("INDEX", fmt.Sprint(a.cluster.State().Index()), "ETAG", etag).Replace

				response := a.begin(fill(c.path), fill(c.header))
				a.cluster.Grow(9 * time.Second) // a slow election
				select {
				case w := <-response:
					t.Fatalf("it ended early: %s", w.Body)
				case <-time.After(time.Minute):
				}

				a.cluster.Grow(11 * time.Second)
				lost := time.Now()
				w := <-response
				if took := time.Since(lost); w.Code != c.status || took > time.Second || !strings.Contains(w.Body.String(), fill(c.ending)) {
					t.Errorf("%d after %s, want %d with %q:\n%s", w.Code, took, c.status, fill(c.ending), w.Body)
				}
				if age := w.Header().Get(client.HeaderStale); c.header != stream && age != "11000" {
					t.Errorf("the age is %q", age)
				}

				// A client without another node must neither spin nor hang.
				again := time.Now()
				<-a.begin(fill(c.path), fill(c.header))
				if took := time.Since(again); took != 10*time.Second {
					t.Errorf("the next attempt lasted %s", took)
				}
			})
		})
	}
}

// A reader that was written for release 0.4.0 takes each data line for a list of endpoints, or for an event that passed its filter.
func TestOnlyNewerClientsGetTheStaleEvent(t *testing.T) {
	for _, c := range []struct {
		path, header string
		dataLines    int
		event        string
	}{
		{"/v1/services/web", "User-Agent: curl", 1, ""},
		{"/v1/services/web", atLevel(12), 1, ""},
		{"/v1/services/web", atLevel(13), 2, "\n\nevent: stream.stale\ndata: {"},
		{"/v1/events?type=node.down", "User-Agent: curl", 0, ""},
		{"/v1/events?type=node.down", atLevel(12), 0, ""},
		{"/v1/events?type=node.down", atLevel(13), 1, "\nevent: stream.stale\ndata: {\"id\":\"INDEX."},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := newAPI(t)
			synctest.Wait()
			response := a.begin(c.path, stream, c.header)
			a.cluster.Grow(11 * time.Second)

			body := (<-response).Body.String()
			event := strings.ReplaceAll(c.event, "INDEX", fmt.Sprint(a.cluster.State().Index()))
			if strings.Count(body, "\ndata:") != c.dataLines || !strings.Contains(body, event) {
				t.Errorf("%s with %s: want %d data lines and %q:\n%s", c.path, c.header, c.dataLines, event, body)
			}
		})
	}
}
