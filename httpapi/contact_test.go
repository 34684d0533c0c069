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
		"events":           {"/v1/events?type=group", stream, 200, "\nevent: stream.stale\ndata: {\"id\":\"INDEX."},
		"a service stream": {"/v1/services/web", stream, 200, "\n\nevent: stream.stale\n"},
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
