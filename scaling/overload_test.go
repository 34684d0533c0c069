package scaling_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
)

// TestUndoneTrialIsRecorded runs a group on cpu behind a slow database, with a new leader every few evaluations.
func TestUndoneTrialIsRecorded(t *testing.T) {
	samples := fixed(func() (list []scaling.MetricSample, _ error) {
		for metric, v := range map[string]float64{"requests": 50, "proxy.completed": 20, "proxy.timedOut": 30} {
			list = append(list, scaling.MetricSample{Node: "n1", Group: "web", Instance: scaling.FromProxy, Metric: metric, Value: v, At: time.Now()})
		}
		return append(list, scaling.MetricSample{Node: "n1", Instance: scaling.FromProxy}, scaling.MetricSample{Group: "web", Metric: "cpu", Value: 5, At: time.Now()}), nil
	})

	const want = "scale in from 2 to 1: trial undone: throughput was 20 requests/s with 1 instance and 20 requests/s with 2 instances"
	synctest.Test(t, func(t *testing.T) {
		c := newCluster()
		c.must(t, node("n1", "a", 16), template("app", 0), routed(group("web", 1, 1, 5)), tracking("web", "load", fsm.PolicyTarget, "cpu"))
		c.Run("web", "i1", "n1", "127.0.0.1:1", fsm.Healthy)

		for term := uint64(1); term <= 8; term++ {
			c.SetTerm(term)
			ctx, cancel := context.WithTimeout(t.Context(), 12*time.Second)
			_ = scaling.NewAutoscaler(scaling.AutoscalerConfig{}, c, samples).Run(ctx, term)
			cancel()

			if g, _ := c.State().Groups.Get("web"); g.Desired == 2 && term == 1 {
				c.Run("web", "i2", "n1", "127.0.0.1:2", fsm.Healthy)
			}
		}

		got := ""
		for _, a := range c.State().Activities.Prefix("web/") {
			if a.Type == fsm.ActivityScaled {
				got = a.Cause
			}
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("the last resize is %q, want %q", got, want)
		}
		replayed(t, c)
	})
}
