package scaling_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
)

// sessionLoad returns a proxy's samples of an instance.
func sessionLoad(node, instance, requests, concurrency string) string {
	prefix := " " + node + "/" + instance
	return prefix + "/@sessionRequests=" + requests + prefix + "/@sessionConcurrency=" + concurrency
}

func TestIdleInstances(t *testing.T) {
	hot, unused := sessionLoad("n1", "i1", "66", "30"), sessionLoad("n1", "i2", "0", "0")+sessionLoad("n1", "i3", "0", "0")
	for name, k := range map[string]struct {
		strategy, samples string
		want              int
	}{
		"no sessions":        {fsm.StickyTable, "n1 n2" + hot + unused, 2},
		"a trickle":          {fsm.StickyTable, "n1 n2" + hot + sessionLoad("n1", "i2", "5", "1") + sessionLoad("n1", "i3", "30", "1"), 1},
		"few, slow requests": {fsm.StickyTable, "n1 n2" + hot + sessionLoad("n1", "i2", "5", "5") + sessionLoad("n1", "i3", "0", "0"), 1},
		"through another proxy": {fsm.StickyTable, "n1 n2" + hot + unused +
			sessionLoad("n2", "i1", "0", "0") + sessionLoad("n2", "i2", "60", "9") + sessionLoad("n2", "i3", "0", "0"), 1},
		"ejected":          {fsm.StickyTable, "n1 n2" + hot + sessionLoad("n1", "i2", "60", "9"), 0},
		"too few requests": {fsm.StickyTable, "n1 n2" + sessionLoad("n1", "i1", "4", "1") + unused, 0},
		"a silent proxy":   {fsm.StickyTable, "n1" + hot + unused, 0},
		"hashed sessions":  {fsm.StickyHash, "n1 n2" + hot + unused, 2},
		"no longer sticky": {fsm.StickyStateless, "n1 n2" + hot + unused, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, web := warmAndCold(t), routed(group("web", 3, 0, 9))
			web.Group.Service.Stickiness.Strategy = k.strategy
			c.must(t, web)
			o := c.observe(t, literal{}, fsm.Observation{}, k.samples)
			if o.Idle != k.want || o.Sticky != (k.strategy == fsm.StickyTable) {
				t.Errorf("%s: %d instances are idle, want %d; sticky is %t", name, o.Idle, k.want, o.Sticky)
			}
		})
	}
}

func TestWhatTiesTheLoadIsObserved(t *testing.T) {
	samples := "n1 n2" + sessionLoad("n1", "i1", "66", "30") + sessionLoad("n1", "i2", "0", "0") + sessionLoad("n1", "i3", "0", "0")
	for _, k := range []struct {
		balancer fsm.Balancer
		hash     string
		idle     int
	}{
		{fsm.Balancer{Policy: fsm.BalanceIPHash}, "address", 2},
		{fsm.Balancer{Policy: fsm.BalanceHash, HashOn: "header:Tenant"}, "header:Tenant", 2},
		{fsm.Balancer{Policy: fsm.BalanceIPHash, BoundedLoadPercent: 125}, "", 0},
		{fsm.Balancer{}, "", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, web := warmAndCold(t), routed(group("web", 3, 0, 9))
			web.Group.Service.Balancer = k.balancer
			c.must(t, web)
			if o := c.observe(t, literal{}, fsm.Observation{}, samples); o.Hash != k.hash || o.Idle != k.idle {
				t.Errorf("%+v: the hash is %q, and %d instances are idle", k.balancer, o.Hash, o.Idle)
			}
		})
	}
}

func TestAnAvoidedInstanceIsNotIdle(t *testing.T) {
	samples := "n1 n2" + sessionLoad("n1", "i1", "66", "30") + sessionLoad("n1", "i2", "60", "30") + sessionLoad("n1", "i3", "0", "0")
	synctest.Test(t, func(t *testing.T) {
		c, web := warmAndCold(t), routed(group("web", 3, 0, 9))
		web.Group.Service.Stickiness.Strategy = fsm.StickyTable
		c.must(t, web)
		before := c.observe(t, literal{}, fsm.Observation{}, samples).Idle
		c.must(t, fsm.AvoidInstances{Term: 1, Begin: []string{"i3"}})
		if after := c.observe(t, literal{}, fsm.Observation{}, samples).Idle; before != 1 || after != 0 {
			t.Errorf("%d instances were idle, and %d are", before, after)
		}
	})
}

func TestRequestsWithoutASuccessAreObserved(t *testing.T) {
	for samples, want := range map[string]bool{
		"n1 n2": false, "n1 n2 n1/@proxy/requests=6": true, "n1 n2 n1/@proxy/requests=6 n2/@proxy/proxy.completed=1": false,
	} {
		synctest.Test(t, func(t *testing.T) {
			c := warmAndCold(t)
			c.must(t, routed(group("web", 3, 0, 9)))
			if got := c.observe(t, literal{}, fsm.Observation{}, samples).NoneCompleted; got != want {
				t.Errorf("%s: got %t", samples, got)
			}
		})
	}
}

func TestSessionLoadsAreNoCustomMetrics(t *testing.T) {
	for metric, want := range map[string]string{
		"@sessionRequests": "", "@sessionConcurrency": "", "backlog": "the group gets backlog, which no policy uses",
	} {
		synctest.Test(t, func(t *testing.T) {
			c := threeInstances(t)
			c.must(t, policyOn("jobs", "", ""))
			collect := fixed(func() ([]scaling.MetricSample, error) {
				return []scaling.MetricSample{{Node: "n1", Group: "web", Instance: "i1", Metric: metric, Value: 3, At: time.Now()}}, nil
			})
			loops(t, c.autoscaler(t, scaling.AutoscalerConfig{}, collect, 1))
			elapse(30 * time.Second)

			last := c.memory().Last
			if r, _ := last.Reading("jobs"); r.Problem != want {
				t.Errorf("beside %s, the missing metric has the problem %q, want %q", metric, r.Problem, want)
			}
		})
	}
}

func TestPinnedLoadIsObserved(t *testing.T) {
	samples := "n1 n2 n1/@proxy/@deliveryTimeouts=1" + sessionLoad("n1", "i1", "66", "30") + sessionLoad("n1", "i2", "0", "0")
	synctest.Test(t, func(t *testing.T) {
		c, web := threeInstances(t), routed(group("web", 3, 0, 9))
		web.Group.Service.Stickiness.Strategy = fsm.StickyTable
		c.must(t, web)
		o := c.observe(t, literal{}, fsm.Observation{}, samples)
		if o.Idle != 1 || !o.Sticky || !o.DeliveryTimeouts {
			t.Errorf("the observation is %+v", o)
		}

		c = ownersOfRooms(t)
		c.must(t, fsm.PlanShards{Term: 1, Keyspace: "rooms", Plans: []fsm.ShardPlan{{Shard: 1, To: "i1"}, {Shard: 2, To: "i2"}}})
		c.must(t, fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "rooms", Shards: roomShards, Owners: "web", Frozen: true}})
		if got := c.observe(t, literal{}, fsm.Observation{}, "n1").Shards.FrozenOwners; got != 2 {
			t.Errorf("the frozen map has %d owners", got)
		}
	})
}
