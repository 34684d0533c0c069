package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// newOwner returns an API, and the Authorization header of the instance 01MINE, whose group owns the keyspace "carts".
func newOwner(t *testing.T, change ...func(*httpapi.Config)) (a *api, authorization string) {
	a = newGuarded(t, change...)
	token, _ := launchWithToken(a, "cart", "01MINE")
	a.cluster.Report("01MINE", fsm.Running, fsm.Healthy)
	a.cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "carts", Owners: "cart", Shards: 4}})
	return a, "Authorization: Bearer " + token
}

func TestAnOwnerWatchesItsMap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, owner := newOwner(t)
		first := a.do("GET", "/v1/keyspaces/carts/shards?limit=1", "", owner)
		etag := first.Header().Get("ETag")
		response := a.begin(fmt.Sprintf("/v1/keyspaces/carts/shards?limit=1&wait=10m&index=%d", a.cluster.State().Index()), owner, "If-None-Match: "+etag)

		httpapitest.Orders(a.cluster)
		a.cluster.Report(httpapitest.InstanceID(1), "", fsm.Unhealthy)
		select {
		case w := <-response:
			t.Fatalf("another map and another group's instance ended the wait: %d %s", w.Code, w.Body)
		case <-time.After(time.Minute):
		}

		a.cluster.Must(fsm.PlanShards{Term: fsmtest.Term, Keyspace: "carts", Plans: []fsm.ShardPlan{{Shard: 3, To: "01MINE"}}})
		if w := <-response; w.Code != http.StatusOK || w.Header().Get("ETag") == etag {
			t.Errorf("after a change on a later page: %d with the ETag %s", w.Code, w.Header().Get("ETag"))
		}
	})
}

// The rights of an owner are those of the moment of the response, however long its read has blocked.
func TestAWaitingOwnerLosesItsRights(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*httpapitest.Cluster)
		status int
		code   fsm.Kind
	}{
		"another group gets the name": {func(c *httpapitest.Cluster) {
			c.Must(fsm.DeleteKeyspace{Keyspace: "carts"})
			c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "carts", Owners: "web"}})
		}, http.StatusForbidden, fsm.Forbidden},
		"the instance fails": {func(c *httpapitest.Cluster) { c.Report("01MINE", fsm.Failed, "") }, http.StatusUnauthorized, fsm.Unauthorized},
	} {
		opened := 0
		for _, r := range httpapi.Routes() {
			if !httpapi.IsOpenToOwners(r.ID) {
				continue
			}
			opened++

			t.Run(name+"/"+r.ID, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					a, owner := newOwner(t)
					path := strings.NewReplacer("{keyspace}", "carts", "{shard}", "0").Replace(r.Path)
					path += fmt.Sprintf("?wait=1m&index=%d", a.cluster.State().Index()+100)
					if r.ID == "lookup-key" {
						path += "&key=x"
					}

					response := a.begin(path, owner)
					c.change(a.cluster)
					problem(t, <-response, c.status, c.code)
				})
			})
		}
		if opened == 0 {
			t.Error("no route is open to owners")
		}
	}
}

func TestAnOwnerReachesNoOtherMap(t *testing.T) {
	a, owner := newOwner(t)
	httpapitest.Orders(a.cluster)
	a.cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "cart"}}) // the nodes store it, under the name of the group

	missing := problem(t, a.do("GET", "/v1/keyspaces/none/shards", "", owner), http.StatusForbidden, fsm.Forbidden)
	for _, keyspace := range []string{"orders", "cart", "carts%2F..%2Forders"} {
		p := problem(t, a.do("GET", "/v1/keyspaces/"+keyspace+"/shards", "", owner), http.StatusForbidden, fsm.Forbidden)
		if p.Detail != missing.Detail {
			t.Errorf("the refusal shows that %s exists: %s", keyspace, p.Detail)
		}
	}
}

func TestANodeThatIsBehindKnowsAnOwnersMap(t *testing.T) {
	lag := &behind{}
	a, owner := newOwner(t, func(c *httpapi.Config) {
		lag.Cluster = c.Cluster.(*httpapitest.Cluster)
		lag.catchUp()
		c.Cluster = lag
	})
	lag.catchUp()

	a.cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "rooms", Owners: "cart"}})
	want[fsm.Keyspace](t, a.do("GET", "/v1/keyspaces/rooms", "", owner), http.StatusOK)
}
