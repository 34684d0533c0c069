package scaling_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/policy"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// keyTraffic is a proxy that gets 16 requests/s for all shards alike, and from some time on many for shard 7.
type keyTraffic struct {
	began, hotFrom time.Time
	silent         []string
}

const hotRate, coldRate, roomShards = 90, 16, 16

func (k *keyTraffic) arriving(over time.Duration) float64 {
	return coldRate + hotRate*min(max(time.Since(k.hotFrom), 0), over).Seconds()/over.Seconds()
}

func (k *keyTraffic) Collect(context.Context, time.Duration) ([]scaling.MetricSample, error) {
	samples := []scaling.MetricSample{
		{Node: "n1", Instance: scaling.FromProxy},
		{Node: "n1", Group: "web", Instance: scaling.FromProxy, Metric: "requests", Value: k.arriving(5 * time.Second), At: time.Now()},
	}
	for id, cpu := range map[string]float64{"i1": 100, "i2": 10, "i3": 30} {
		samples = append(samples, scaling.MetricSample{Node: "n1", Group: "web", Instance: id, Metric: "cpu", Value: cpu, At: time.Now()})
	}
	return samples, nil
}

func (k *keyTraffic) CollectDemand(context.Context) map[string]fsm.Burst {
	return map[string]fsm.Burst{"web": {Requests: k.arriving(time.Second)}}
}

// ShardLoads counts in steps of 5 s, as a proxy does.
func (k *keyTraffic) ShardLoads(_ context.Context, _ *fsm.State, over time.Duration, _ []string) map[string]shardload.Load {
	age := time.Since(k.began)
	load := shardload.Load{Rates: map[int]float64{}, Span: age - (age - over).Truncate(5*time.Second), Silent: k.silent}
	for shard := range roomShards {
		load.Rates[shard] = coldRate / roomShards
	}
	load.Rates[7] += k.arriving(load.Span) - coldRate
	return map[string]shardload.Load{"rooms": load}
}

// ownersOfRooms has three instances that route by shard, with a target of 10 requests/s. i1 owns shard 7.
func ownersOfRooms(t *testing.T) *cluster {
	c := threeInstances(t)
	g := group("web", 3, 3, 20)
	routeByShard(&g.Group)
	load := tracking("web", "load", fsm.PolicyTarget, "requests")
	load.Policy.Target = 10
	c.must(t, fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "rooms", Shards: roomShards, Owners: "web"}}, g, load)
	c.must(t, fsm.PlanShards{Term: 1, Keyspace: "rooms", Plans: []fsm.ShardPlan{{Shard: 7, To: "i1"}}})
	return c
}

func TestAKeyThatBecomesHotGrowsNothing(t *testing.T) {
	for name, k := range map[string]struct {
		silent    []string
		isLimited bool
	}{
		"counted":        {nil, true},
		"a silent proxy": {[]string{"n2"}, false},
	} {
		for onset := range 5 {
			synctest.Test(t, func(t *testing.T) {
				c := ownersOfRooms(t)
				traffic := &keyTraffic{began: time.Now().Add(-time.Hour), hotFrom: time.Now().Add(time.Duration(60+onset) * time.Second), silent: k.silent}
				loops(t, c.autoscaler(t, scaling.AutoscalerConfig{ShardLoads: traffic}, traffic, 1))
				elapse(5 * time.Minute)

				web, _ := c.State().Groups.Get("web")
				b := c.State().BasisOf(web)
				why := fmt.Sprint(policy.Explain("web", b, nil, time.Now()).Held)
				cpu, _ := b.Memory.Last.Reading("cpu")
				got := []bool{web.Desired == 3, strings.Contains(why, "shard 7 of keyspace rooms gets 86% of the requests"), cpu.Others == 20}
				if fmt.Sprint(got) != fmt.Sprint([]bool{k.isLimited, k.isLimited, k.isLimited}) || b.Memory.Last.Shards.Count == 0 {
					t.Errorf("%s, after %d s: %v, %d instances, %+v: %s", name, onset, got, web.Desired, b.Memory.Last.Shards, why)
				}
				replayed(t, c)
			})
		}
	}
}

func TestStartingInstancesAndNewHeapsAreObserved(t *testing.T) {
	const want = "5 12 1 0"
	synctest.Test(t, func(t *testing.T) {
		c := threeInstances(t)
		c.must(t, fsm.SetDesired{Group: "web", To: 5}, policyOn("memory", "", ""))
		c.Run("web", "i0", "n1", "127.0.0.1:1", fsm.Healthy)
		c.Run("web", "i5", "n1", "127.0.0.1:2", fsm.Unknown)

		const samples = "n1/i0/memory=12 n1/i1/memory=80 n1/i2/memory=80 n1/i3/memory=80"
		o := c.observe(t, literal{}, fsm.Observation{}, samples)
		web, _ := c.State().Groups.Get("web")
		e := policy.Decide(new(c.State().BasisOf(web)), &o)
		memory, _ := o.Reading("memory")

		elapse(2 * time.Minute)
		overdue := c.observe(t, literal{}, fsm.Observation{}, samples)
		if got := fmt.Sprint(e.Rules, memory.Newest, o.Starting, overdue.Starting); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}
