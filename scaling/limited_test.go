package scaling_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/policy"
)

func TestLimitedRequestsAreNamedButNoLoad(t *testing.T) {
	const want = "58 requests/s exceed a rate limit or a connection limit; to serve them, raise service.limits"
	synctest.Test(t, func(t *testing.T) {
		c := newClusterAt(fsm.OldestLevel)
		c.Node(fsm.Node{Name: "n1", Traffic: "127.0.0.1:1"})
		c.must(t, template("app", 0), routed(group("web", 1, 1, 9)),
			fsm.PutPolicy{Policy: fsm.Policy{Group: "web", Name: "load", Type: fsm.PolicyTarget, Metric: "requests", Target: 10}})
		c.Run("web", "i1", "n1", fsmtest.Address, fsm.Healthy)

		collect := fixed(func() ([]scaling.MetricSample, error) {
			sample := func(group, metric string, value float64) scaling.MetricSample {
				return scaling.MetricSample{Node: "n1", Group: group, Instance: scaling.FromProxy, Metric: metric, Value: value, At: time.Now()}
			}
			return []scaling.MetricSample{sample("", "", 0), sample("web", "requests", 2), sample("web", scaling.MetricLimited, 58)}, nil
		})
		loops(t, c.autoscaler(t, scaling.AutoscalerConfig{}, collect, 1))
		elapse(3 * time.Minute)

		s := c.State()
		g, _ := s.Groups.Get("web")
		if why := policy.Explain("web", s.BasisOf(g), nil, time.Now()); why.Desired != 1 || why.NotCounted != want {
			t.Errorf("the explanation is %+v", why)
		}
		if why := policy.Explain("web", s.BasisOf(g), nil, time.Now().Add(time.Hour)); why.NotCounted != "" {
			t.Errorf("an old evaluation still says %q", why.NotCounted)
		}
	})
}
