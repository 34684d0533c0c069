package scaling_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// pushers are senders of the metric jobs: instances, or "" for the whole group.
type pushers struct {
	names []string
	// Each sends every so many seconds, stagger seconds after the one before it.
	every, stagger int
	// values are the successive samples of each; -1 skips one.
	values []float64
}

// collectorOf reads a node's store as the leader does.
type collectorOf struct{ *scaling.Store }

func (c collectorOf) Collect(_ context.Context, within time.Duration) ([]scaling.MetricSample, error) {
	return c.Since(time.Now().Add(-within)), nil
}

func (collectorOf) CollectDemand(context.Context) map[string]fsm.Burst { return nil }

// threeInstances is a cluster at a level whose group web has i1, i2 and i3, all warm.
func threeInstances(t *testing.T) *cluster {
	c := newCluster()
	c.must(t, node("n1", "", 16), template("app", 0), group("web", 3, 1, 9))
	for _, id := range []string{"i1", "i2", "i3"} {
		c.Run("web", id, "n1", fsmtest.Address, fsm.Healthy)
	}
	elapse(2 * time.Minute)
	return c
}

// push runs the autoscaler while samples arrive, and for 100 s more. It returns the final size.
func (p pushers) push(t *testing.T, c *cluster) int {
	store := scaling.NewStore("n1", scaling.StoreLimits{})
	loops(t, c.autoscaler(t, scaling.AutoscalerConfig{}, collectorOf{store}, 1))
	elapse(time.Second / 2)

	for second := range p.every*len(p.values) + 100 {
		for k, name := range p.names {
			since := second - k*p.stagger
			if since < 0 || since%p.every != 0 || since/p.every >= len(p.values) || p.values[since/p.every] < 0 {
				continue
			}
			if err := store.Push("web", "jobs", name, p.values[since/p.every], time.Now()); err != nil {
				t.Fatal(err)
			}
		}
		elapse(time.Second)
	}
	g, _ := c.State().Groups.Get("web")
	return g.Desired
}

func onJobs(p *fsm.Policy) fsm.PutPolicy {
	p.Metric = "jobs"
	return fsm.PutPolicy{Policy: *p}
}

func TestStepPeriodsCountRareSamples(t *testing.T) {
	for _, every := range []int{10, 15, 60} {
		for _, names := range [][]string{{""}, {"i1", "i2", "i3"}} {
			for _, k := range []struct {
				policy *fsm.Policy
				values []float64
				want   int
			}{
				{up(2, 1), []float64{90}, 3},
				{up(2, 1), []float64{90, 90}, 4},
				{up(1, 1), []float64{90, 90, 90}, 6}, // without a cooldown, one step for each sample
				{up(3, 1), []float64{90, 90, 50, 90, 90}, 3},
				{down(3, 1), []float64{5, 5, 5}, 2},
			} {
				synctest.Test(t, func(t *testing.T) {
					c := threeInstances(t)
					c.must(t, onJobs(k.policy))
					got := pushers{names: names, every: every, values: k.values}.push(t, c)
					if got != k.want {
						t.Errorf("%q push %v every %ds, %d periods: size %d, want %d", names, k.values, every, k.policy.EvaluationPeriods, got, k.want)
					}
				})
			}
		}
	}
}

func TestRareSamplesOutOfStep(t *testing.T) {
	all := []string{"i1", "i2", "i3"}
	for name, k := range map[string]struct {
		policy *fsm.Policy
		pushers
		want int
	}{
		"instances that take turns can shrink": {down(6, 2), pushers{all, 60, 20, []float64{5, 5, 5, 5, 5}}, 1},
		"a silent instance prevents that":      {down(2, 2), pushers{all[:2], 60, 20, []float64{5, 5, 5, 5, 5}}, 3},
		"a long gap ends the run":              {up(2, 1), pushers{[]string{""}, 60, 0, []float64{90, -1, 90}}, 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := threeInstances(t)
			c.must(t, onJobs(k.policy))
			if got := k.push(t, c); got != k.want {
				t.Errorf("%s: size %d, want %d", name, got, k.want)
			}
		})
	}
}

// warner answers every query with 0, and with itself as the warning.
type warner string

func (w warner) Query(context.Context, string) (float64, string, error) {
	return 0, string(w), nil
}

func TestAWarningOfPrometheusPreventsScaleIn(t *testing.T) {
	stepDown := onJobs(down(2, 2))
	stepDown.Policy.Query = "sum(jobs) or vector(0)"
	for name, policies := range map[string][]fsm.Command{
		"target":  {policyOn("jobs", "sum(jobs) or vector(0)", "")},
		"formula": {policyOn("a", "", "jobs * 2"), policyOn("jobs", "sum(jobs) or vector(0)", "")},
		"step":    {stepDown},
	} {
		for _, k := range []struct {
			warning warner
			want    string
		}{
			{"", "size 1, shown false"},
			{"store is down", "size 3, shown true"},
		} {
			synctest.Test(t, func(t *testing.T) {
				c := threeInstances(t)
				c.must(t, policies...)
				none := fixed(func() ([]scaling.MetricSample, error) { return nil, nil })
				loops(t, c.autoscaler(t, scaling.AutoscalerConfig{Querier: k.warning, Interval: 30 * time.Second}, none, 1))
				elapse(20 * time.Minute)

				g, _ := c.State().Groups.Get("web")
				reason := policy.Explain("web", c.State().BasisOf(g), nil, c.Now()).Policies[0].Reason
				got := fmt.Sprintf("size %d, shown %t", g.Desired, strings.Contains(reason, "Prometheus warns: store is down"))
				if got != k.want {
					t.Errorf("%s: %s, want %s; %s", name, got, k.want, reason)
				}
			})
		}
	}
}

// Added to the samples of new instances, the old ones would count the same load twice.
func TestRareSamplesExpireWhenTheLoadIsSharedAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := threeInstances(t)
		c.must(t, policyOn("jobs", "", ""))
		store := scaling.NewStore("n1", scaling.StoreLimits{})
		loops(t, c.autoscaler(t, scaling.AutoscalerConfig{}, collectorOf{store}, 1))
		elapse(time.Second / 2)

		push := func(value float64, ids ...string) {
			for _, id := range ids {
				if err := store.Push("web", "jobs", id, value, time.Now()); err != nil {
					t.Fatal(err)
				}
			}
		}
		expect := func(after time.Duration, total float64, isPartial bool) {
			t.Helper()
			elapse(after)
			g, _ := c.State().Groups.Get("web")
			last := c.State().BasisOf(g).Memory.Last
			r, _ := last.Reading("jobs")
			if r.Total != total || r.Partial != isPartial {
				t.Errorf("%+v, want total %v, partial %t", r, total, isPartial)
			}
		}

		push(40, "i1", "i2", "i3")
		elapse(time.Minute)
		push(40, "i1", "i2", "i3")
		expect(30*time.Second, 120, false)

		c.Run("web", "i4", "n1", fsmtest.Address, fsm.Healthy)
		push(30, "i4")
		expect(5*time.Second, 30, true)

		push(30, "i1", "i2", "i3", "i4")
		expect(5*time.Second, 120, false)
	})
}

// idleInstances is a node's store, whose three instances are measured at 1% CPU.
type idleInstances struct{ *scaling.Store }

func (c idleInstances) Collect(_ context.Context, within time.Duration) ([]scaling.MetricSample, error) {
	samples := c.Since(time.Now().Add(-within))
	for _, id := range []string{"i1", "i2", "i3"} {
		samples = append(samples, scaling.MetricSample{Node: "n1", Group: "web", Instance: id, Metric: "cpu", Value: 1, At: time.Now()})
	}
	return samples, nil
}

func (idleInstances) CollectDemand(context.Context) map[string]fsm.Burst { return nil }

func TestCPUSamplesInQuickSuccessionCountAsPeriods(t *testing.T) {
	for _, k := range []struct {
		periods int
		values  []float64 // a second apart
		want    int
	}{
		{2, []float64{85, 85, 85}, 4},
		{3, slices.Repeat([]float64{85}, 7), 4},
		{2, []float64{85}, 3},
		{2, []float64{20, 20, 85}, 3},
		{2, []float64{20, 20, 20, 20, 20, 85}, 3},
		{4, []float64{85, 85, 85}, 3},
		{6, slices.Repeat([]float64{85}, 10), 3}, // at most three evaluations, and two more
	} {
		for phase := range 5 {
			synctest.Test(t, func(t *testing.T) {
				c := threeInstances(t)
				c.must(t, fsm.PutPolicy{Policy: *up(k.periods, 1)})
				store := scaling.NewStore("n1", scaling.StoreLimits{})
				loops(t, c.autoscaler(t, scaling.AutoscalerConfig{}, idleInstances{store}, 1))

				elapse(time.Duration(phase)*time.Second + time.Second/2)
				for _, value := range k.values {
					must(t, store.Push("web", "cpu", "", value, time.Now()))
					elapse(time.Second)
				}
				elapse(time.Minute)

				if g, _ := c.State().Groups.Get("web"); g.Desired != k.want {
					t.Errorf("%v from second %d, %d periods: size %d, want %d", k.values, phase, k.periods, g.Desired, k.want)
				}
			})
		}
	}
}

func TestANewCPUSampleEndsTheSurplus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := threeInstances(t)
		c.must(t, fsm.PutPolicy{Policy: *up(2, 1)})
		store := scaling.NewStore("n1", scaling.StoreLimits{})
		loops(t, c.autoscaler(t, scaling.AutoscalerConfig{}, idleInstances{store}, 1))

		for _, values := range [][]float64{{100, 100, 100}, {50}} { // for one evaluation each
			elapse(time.Second)
			for _, value := range values {
				must(t, store.Push("web", "cpu", "", value, time.Now()))
				elapse(time.Millisecond)
			}
			elapse(4 * time.Second)
		}
		elapse(time.Minute)

		if g, _ := c.State().Groups.Get("web"); g.Desired != 3 {
			t.Errorf("size %d, although the newest sample was below the threshold", g.Desired)
		}
	})
}
