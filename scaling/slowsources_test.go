package scaling_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/policy"
)

func (c *cluster) desiredOfWeb() int {
	g, _ := c.State().Groups.Get("web")
	return g.Desired
}

func TestAMetricPushedOnceAMinuteScalesIn(t *testing.T) {
	zeros := slices.Repeat([]float64{0}, 4)
	for name, k := range map[string]struct {
		pushers
		want int
	}{
		"for the group":       {pushers{[]string{""}, 60, 0, zeros}, 1},
		"by each instance":    {pushers{[]string{"i1", "i2", "i3"}, 60, 20, zeros}, 1},
		"out":                 {pushers{[]string{""}, 60, 0, []float64{5, 5, 5}}, 6},
		"a source that stops": {pushers{[]string{""}, 60, 0, []float64{2.5, 2.5, 0, -1, -1, -1}}, 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := threeInstances(t)
			g := group("web", 3, 1, 9)
			g.Group.Scaling.Shrink.Window = new(fsm.Duration(110 * time.Second))
			c.must(t, g, policyOn("jobs", "", ""))
			if got := k.push(t, c); got != k.want {
				t.Errorf("%s: size %d, want %d", name, got, k.want)
			}
		})
	}
}

func TestASourceHasStoppedWhenItBreaksItsRhythm(t *testing.T) {
	for name, k := range map[string]struct {
		pushers
		hasStopped bool
	}{
		"a fast one":            {pushers{[]string{""}, 5, 0, []float64{3, 3, 3}}, true},
		"a single sample":       {pushers{[]string{""}, 5, 0, []float64{3}}, false},
		"one that may be slow":  {pushers{[]string{""}, 10, 0, []float64{3, -1, -1, -1, -1, -1, 3, 3}}, false},
		"one that is long gone": {pushers{[]string{""}, 60, 0, []float64{3, 3, -1, -1, -1, -1}}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := threeInstances(t)
			c.must(t, policyOn("jobs", "", ""))
			k.push(t, c)

			last := c.memory().Last
			if r, ok := last.Reading("jobs"); ok || r.Shared != k.hasStopped {
				t.Errorf("%s: the reading is %+v", name, r)
			}
		})
	}
}

// slowServer answers every query with 0 after some time, and counts them.
type slowServer struct {
	takes   time.Duration
	queries atomic.Int64
}

func (s *slowServer) Query(ctx context.Context, _ string) (float64, string, error) {
	s.queries.Add(1)
	select {
	case <-time.After(s.takes):
		return 0, "", nil
	case <-ctx.Done():
		return 0, "", errors.New("too slow")
	}
}

func TestQueriesWithTheirOwnTiming(t *testing.T) {
	const s = time.Second
	for name, k := range map[string]struct {
		takes, interval, timeout time.Duration
		size, queries            int
		says                     string
	}{
		"the default timeout":  {2 * s, 0, 0, 3, 36, "too slow"},
		"a longer one":         {2 * s, 0, 3 * s, 1, 36, "jobs is 0"},
		"longer than a round":  {18 * s, 0, 30 * s, 1, 9, "jobs is 0"},
		"once a minute":        {18 * s, 60 * s, 30 * s, 1, 3, "jobs is 0"},
		"only an interval":     {2 * s, 60 * s, 0, 3, 3, "too slow"},
		"its own timeout ends": {40 * s, 60 * s, 30 * s, 3, 3, "too slow"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := threeInstances(t)
			g, p := group("web", 3, 1, 9), policyOn("jobs", "sum(jobs)", "").(fsm.PutPolicy)
			g.Group.Scaling.Shrink.Window = new(fsm.Duration(time.Minute))
			p.Policy.QueryInterval, p.Policy.QueryTimeout = fsm.Duration(k.interval), fsm.Duration(k.timeout)
			c.must(t, g, p)

			server := &slowServer{takes: k.takes}
			none := fixed(func() ([]scaling.MetricSample, error) { return nil, nil })
			loops(t, c.autoscaler(t, scaling.AutoscalerConfig{Querier: server}, none, 1))
			elapse(178 * s)

			web, _ := c.State().Groups.Get("web")
			reason := policy.Explain("web", c.State().BasisOf(web), nil, c.Now()).Policies[0].Reason
			if web.Desired != k.size || int(server.queries.Load()) != k.queries || !strings.Contains(reason, k.says) {
				t.Errorf("%s: size %d after %d queries, want %d after %d: %s", name, web.Desired, server.queries.Load(), k.size, k.queries, reason)
			}
			if age := c.Now().Sub(c.memory().Last.At); age > 5*s {
				t.Errorf("%s: the last evaluation is %s old", name, age)
			}
		})
	}
}

func TestConnectionsSaturationAndSharedMetricsAreObserved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := threeInstances(t)
		app := template("app", 2)
		g := routed(group("web", 3, 1, 9))
		g.Group.Version = 2
		c.must(t, app, g, policyOn("cpu", "", ""), policyOn("jobs", "7", ""))

		o := c.observe(t, literal{}, fsm.Observation{}, "n1 n1/i1/cpu=49 n1/i2/cpu=49 n1/i3/cpu=49 n1/@proxy/"+scaling.MetricStreams+"=1")
		web, _ := c.State().Groups.Get("web")
		e := policy.Decide(new(c.State().BasisOf(web)), &o)
		cpu, _ := o.Reading("cpu")
		jobs, _ := o.Reading("jobs")
		got := []bool{o.Connected, cpu.Saturated, jobs.Shared, e.Finding("cpu").Growth != fsm.Growth{}}
		if slices.Contains(got, false) {
			t.Errorf("got %v", got)
		}
	})
}

func TestACeilingOfZeroStopsWaking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster()
		night := &fsm.Schedule{Cron: "0 0 * * *", Duration: fsm.Duration(5 * time.Minute), Ceiling: new(0)}
		c.must(t, template("app", 0), routed(group("web", 1, 0, 9)))
		c.must(t, fsm.PutPolicy{Policy: fsm.Policy{Group: "web", Name: "night", Type: fsm.PolicySchedule, Schedule: night}})
		none := fixed(func() ([]scaling.MetricSample, error) { return nil, nil })
		loops(t, c.autoscaler(t, scaling.AutoscalerConfig{}, none, 1))
		elapse(7 * time.Second)

		expect := func(when string, want int, commands ...fsm.Command) {
			t.Helper()
			c.must(t, commands...)
			c.must(t, fsm.SetDesired{Group: "web", To: 0}, fsm.WakeGroup{Group: "web"})
			if c.desiredOfWeb() != want {
				t.Errorf("%s: a request leaves size %d, want %d", when, c.desiredOfWeb(), want)
			}
		}
		expect("under the ceiling", 0)
		expect("while suspended", 1, fsm.SuspendScaling{Group: "web", Reason: "test", For: fsm.Duration(time.Second)})
		elapse(5 * time.Minute)
		expect("after the period", 1)
	})
}
