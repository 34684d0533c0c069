package scaling_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// arriving is the requests per second at the proxy of n1.
type arriving struct{ rate, polls atomic.Int64 }

func (a *arriving) Collect(context.Context, time.Duration) ([]scaling.MetricSample, error) {
	return []scaling.MetricSample{
		{Node: "n1", Instance: scaling.FromProxy},
		{Node: "n1", Group: "web", Instance: scaling.FromProxy, Metric: "requests", Value: float64(a.rate.Load()), At: time.Now()},
	}, nil
}

func (a *arriving) CollectDemand(context.Context) map[string]fsm.Burst {
	a.polls.Add(1)
	return map[string]fsm.Burst{"web": {Requests: float64(a.rate.Load())}, "deleted": {Requests: 1e6}}
}

// startOnRequests runs a group of two that scales on requests, until half a second after an evaluation.
func startOnRequests(t *testing.T) (*cluster, *arriving) {
	c, demand := newCluster(), &arriving{}
	c.fleet(t)
	c.must(t, routed(group("web", 2, 2, 40)), fsm.PutPolicy{Policy: policy.DefaultSet("web", "requests", 100)[0]})
	demand.rate.Store(100)

	a := &agents{c: c, slow: 2 * time.Second}
	loops(t, a.run, c.reconciler(t, scaling.ReconcilerConfig{}, 1), c.autoscaler(t, scaling.AutoscalerConfig{}, demand, 1))
	elapse(20*time.Second + 500*time.Millisecond)
	return c, demand
}

func TestBurstGrowsAGroupWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, demand := startOnRequests(t)
		if n := c.proposed("RecordRound"); n != 5 {
			t.Errorf("%d rounds in 20 s without a burst, want 5", n)
		}

		before := c.memory()
		demand.rate.Store(1000)
		elapse(time.Second)
		after := c.memory()
		if after.Last.To != 19 || !after.Last.IsBurst() || !after.Last.At.Equal(before.Last.At) {
			t.Fatalf("a second after the burst: %+v", after.Last)
		}

		demand.rate.Store(100)
		elapse(time.Minute)
		if size := c.memory().Last.To; size != 19 {
			t.Errorf("within the window the size is %d", size)
		}
		for _, d := range c.State().Decisions.Prefix("web/") {
			if _, same := policy.Replay(d.Record); !same {
				t.Errorf("the replay of decision %d differs", d.ID)
			}
		}

		elapse(time.Minute)
		if size := c.memory().Last.To; size > 3 {
			t.Errorf("two minutes after the burst the size is %d", size)
		}
	})
}

func TestWhatKeepsTheLongWindow(t *testing.T) {
	const tunnel = "n1 n2 n2/@proxy/" + scaling.MetricStreams + "=1"
	sticky := routed(group("web", 3, 0, 9))
	sticky.Group.Service = &fsm.Service{Stickiness: fsm.Stickiness{Strategy: fsm.StickyHash}}
	for name, c := range map[string]struct {
		group               fsm.PutGroup
		last, samples, want string
	}{
		"nothing":               {routed(group("web", 3, 0, 9)), "", "n1 n2", ""},
		"sessions":              {sticky, "", "n1 n2", fsm.SlowForSessions},
		"a tunnel":              {routed(group("web", 3, 0, 9)), "", tunnel, fsm.SlowForConnections},
		"a closed tunnel":       {routed(group("web", 3, 0, 9)), fsm.SlowForConnections, "n1 n2", ""},
		"its proxy is silent":   {routed(group("web", 3, 0, 9)), fsm.SlowForConnections, "n1", fsm.SlowForConnections},
		"no route and no check": {group("web", 3, 0, 9), "", "n1 n2", fsm.SlowForUnknownStartup},
	} {
		synctest.Test(t, func(t *testing.T) {
			cl := warmAndCold(t)
			cl.must(t, c.group)
			if got := cl.observe(t, nil, fsm.Observation{SlowScaleIn: c.last}, c.samples).SlowScaleIn; got != c.want {
				t.Errorf("%s: %q, want %q", name, got, c.want)
			}
		})
	}
}
