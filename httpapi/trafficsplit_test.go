package httpapi_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

func TestDiscoveryFollowsTheSplit(t *testing.T) {
	const canary = "10.9.9.9"
	a := newAPI(t)
	a.cluster.Group("shop", &fsm.Service{Hosts: []string{"shop.test"}, Stickiness: fsm.Stickiness{Strategy: fsm.StickyHash}})
	a.cluster.Cluster.Run("shop", "old", "n1", "10.1.1.1:80", fsm.Healthy)
	a.cluster.BeginRollout("shop")
	a.cluster.RunIn(fsm.PoolCanary, "shop", "new", "n1", canary+":80")
	for _, share := range []int{25, 100} {
		a.cluster.SetShare("shop", share)
		for path, lists := range map[string]bool{"services/shop": share == 100, "health/service/shop": share == 100, "discovery/prometheus": true} {
			if body := a.do("GET", "/v1/"+path, "").Body.String(); strings.Contains(body, canary) != lists {
				t.Errorf("%s at %d %%: %s", path, share, body)
			}
		}
		split := a.cluster.State().TrafficSplit("shop")
		for k := range 20 {
			r := want[client.SessionRoute](t, a.do("POST", fmt.Sprintf("/v1/groups/shop/sessions/%d/route", k), ""), 200)
			if pool := split.PoolAt(split.SessionPoint(affinity.KeyOf(r.Session))); (pool == fsm.PoolCanary) != (r.Instance == "new") {
				t.Errorf("a session of pool %d is routed to %s", pool, r.Instance)
			}
		}
	}
}
