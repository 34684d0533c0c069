package scaling_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
)

func routed(g fsm.PutGroup) fsm.PutGroup {
	g.Group.Service = &fsm.Service{}
	return g
}

// literal answers a query that is a number with it, and any other one never.
type literal struct{}

func (literal) Query(ctx context.Context, query string) (float64, string, error) {
	if v, err := strconv.ParseFloat(query, 64); err == nil && ctx.Err() == nil {
		return v, "", nil
	}
	<-ctx.Done()
	return 0, "", errors.New("too slow")
}

// observe returns what a round makes of samples of group web. They are written as NODE/INSTANCE/METRIC=VALUE;
// a node alone says that its proxy has reported.
func (c *cluster) observe(t *testing.T, q scaling.Querier, last fsm.Observation, samples string) fsm.Observation {
	var list []scaling.MetricSample
	for word := range strings.FieldsSeq(samples) {
		m := scaling.MetricSample{Node: word, Instance: scaling.FromProxy, At: time.Now()}
		if p := strings.Split(strings.Replace(word, "=", "/", 1), "/"); len(p) > 1 {
			m.Node, m.Group, m.Instance, m.Metric = p[0], "web", p[1], p[2]
			m.Value, _ = strconv.ParseFloat(p[3], 64)
		}
		list = append(list, m)
	}
	s := c.State()
	g, _ := s.Groups.Get("web")
	b := s.BasisOf(g)
	b.Memory.Last.Observation = last
	from := fixed(func() ([]scaling.MetricSample, error) { return list, nil })
	return scaling.NewAutoscaler(scaling.AutoscalerConfig{Querier: q}, c, from).Gather(t.Context())(s, g, &b)
}

// warmAndCold has proxies on n1 and n2, and in web the instances i1 and i2 and the newly healthy i3.
func warmAndCold(t *testing.T) *cluster {
	c := newCluster()
	c.Node(fsm.Node{Name: "n1", Traffic: "127.0.0.1:1"})
	c.Node(fsm.Node{Name: "n2", Traffic: "127.0.0.1:2"})
	c.must(t, template("app", 0), routed(group("web", 3, 0, 9)))
	c.Run("web", "i1", "n1", fsmtest.Address, fsm.Healthy)
	c.Run("web", "i2", "n2", fsmtest.Address, fsm.Healthy)
	elapse(2 * time.Minute)
	c.Run("web", "i3", "n1", fsmtest.Address, fsm.Healthy)
	return c
}

func policyOn(metric, query, formula string) fsm.Command {
	return fsm.PutPolicy{Policy: fsm.Policy{Group: "web", Name: metric, Type: fsm.PolicyTarget, Metric: metric, Target: 1, Query: query, Formula: formula}}
}

func TestReadings(t *testing.T) {
	type with = []fsm.Command
	heavy := node("n2", "", 16)
	heavy.Node.Labels = map[string]string{fsm.WeightLabel: "4"}
	none, surge := with{fsm.StopInstances{Instances: []string{"i1", "i2", "i3"}}}, with{fsm.SetDesired{Group: "web", To: 2}}
	jobs := with{policyOn("jobs", "", "")}
	internal := group("web", 3, 0, 9)
	makeInternal(&internal.Group)
	for _, k := range []struct {
		name                  string
		setup                 with
		samples, metric, want string // want is the value and the total
	}{
		{"arrivals", nil, "n1 n1/@proxy/requests=40 n1/i1/requests=7 n2 n2/@proxy/requests=60", "requests", "33.33 100"},
		{"idle", nil, "n1 n2", "requests", "0 0"},
		{"idle at size 0", none, "n1 n2", "requests", "0 0"},
		{"waiting at size 0", none, "n1 n2 n2/@proxy/waiting=5", "waiting", "5 5"},
		{"in flight at size 0", none, "n1 n2 n2/@proxy/waiting=5", "inflight", "5 5"},
		{"a silent proxy", nil, "n1 n1/@proxy/requests=30", "requests", "10 30 partial"},
		{"a silent node without public listeners", with{reported("n3", true)}, "n1 n2 n1/@proxy/requests=30", "requests", "10 30"},
		{"the same for an internal service", with{reported("n3", true), internal}, "n1 n2 n1/@proxy/requests=30", "requests", "10 30 partial"},
		{"only a proxy that does not route the service", with{reported("n3", true)}, "n3", "requests", ""},
		{"the same proxy for an internal service", with{reported("n3", true), internal}, "n3", "requests", "0 0 partial"},
		{"a dead proxy", with{fsm.NodeDown{Node: "n2", Incarnation: 1, Term: 1}}, "n1 n1/@proxy/requests=30", "requests", "15 30"},
		{"no proxy", nil, "", "requests", ""},
		{"no route", with{group("web", 3, 0, 9)}, "n1 n2", "requests", ""},
		{"warm-up", nil, "n1/i1/cpu=30 n2/i2/cpu=50 n1/i3/cpu=100", "cpu", "40 120"},
		{"a new one without load", nil, "n1/i1/cpu=90 n2/i2/cpu=90 n1/i3/cpu=0", "cpu", "90 180"},
		{"only new ones", with{fsm.StopInstances{Instances: []string{"i1", "i2"}}}, "n1/i3/cpu=70", "cpu", "70 70"},
		{"a surge that shares the load", surge, "n1/i1/cpu=40 n2/i2/cpu=40 n1/i3/cpu=99", "cpu", "40 120"},
		{"a surge with its own load", surge, "n1/i1/cpu=60 n2/i2/cpu=60 n1/i3/cpu=99", "cpu", "60 120"},
		{"a silent instance", nil, "n1/i1/cpu=30", "cpu", "30 60 partial"},
		{"weights", with{heavy}, "n1/i1/cpu=50 n2/i2/cpu=50 n1/i3/cpu=50", "cpu", "50 300 weight 2"},
		{"sums count all", jobs, "n1/i1/jobs=1 n2/i1/jobs=1 n2/i2/jobs=3 n1/i3/jobs=20", "jobs", "2 24"},
		{"a pushed built-in", nil, "n1//cpu=90", "cpu", "90 270"},
		{"a value of the group", jobs, "n1//jobs=90", "jobs", "90 90"},
		{"an overflow", jobs, "n1/i1/jobs=1e308 n2/i2/jobs=1e308", "jobs", "its samples overflow when summed"},
		{"a query", with{policyOn("x", "7", ""), policyOn("y", "slow", "")}, "", "x", "7 7"},
		{"a slow query", with{policyOn("x", "slow", "")}, "n1//x=1", "x", "too slow"},
		{"a negative query", with{policyOn("x", "-1", "")}, "", "x", "the query returned a negative number"},
		{"NaN", with{policyOn("x", "NaN", "")}, "", "x", "the query returned NaN or infinity; check for division by zero"},
		{"a formula", with{policyOn("x", "", "y * size + jobs"), policyOn("y", "7", "")}, "n1//jobs=2", "x", "23 23"},
		{"a partial input", with{policyOn("x", "", "requests + 1")}, "n1", "x", "1 1 partial"},
		{"a missing input", with{policyOn("x", "", "jobs")}, "", "x", "its input jobs has no samples"},
		{"a negative input", with{policyOn("x", "", "jobs + 1")}, "n1//jobs=-1", "x", "its input jobs is negative"},
		{"a circle", with{policyOn("x", "", "y"), policyOn("y", "", "x")}, "", "y", "its input x has no value: formulas depend on each other"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := warmAndCold(t)
			c.must(t, k.setup...)
			began := time.Now()
			o := c.observe(t, literal{}, fsm.Observation{Readings: []fsm.Reading{{Metric: "cpu", Total: 120}}}, k.samples)
			r, ok := o.Reading(k.metric)
			got := r.Problem
			if ok {
				got = fmt.Sprint(r.Value, r.Total)
			}
			if r.Partial {
				got += " partial"
			}
			if o.Weight != 0 {
				got += fmt.Sprint(" weight ", o.Weight)
			}
			if got != k.want || time.Since(began) > time.Second {
				t.Errorf("%s: %q after %s, want %q", k.name, got, time.Since(began), k.want)
			}
		})
	}
}

func TestEveryPolicyKeepsItsReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := warmAndCold(t)
		for k := range 32 {
			c.must(t, policyOn(fmt.Sprint("x", k), "1", ""))
		}
		if r := c.observe(t, nil, fsm.Observation{}, "n1 n2").Readings; len(r) != 32 || !strings.Contains(r[0].Problem, "--prometheus-url") {
			t.Errorf("the readings are %v", r)
		}
	})
}

func TestSlowQueriesHoldUpNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := warmAndCold(t)
		c.must(t, policyOn("fast", "7", ""))
		for k := range 31 {
			c.must(t, policyOn(fmt.Sprint("x", k), fmt.Sprint("slow", k), ""))
		}
		s, none := c.State(), fixed(func() ([]scaling.MetricSample, error) { return nil, nil })
		g, _ := s.Groups.Get("web")
		gather := scaling.NewAutoscaler(scaling.AutoscalerConfig{Querier: literal{}}, c, none).Rounds()
		for round := range 30 {
			o := gather(t.Context())(s, g, new(s.BasisOf(g)))
			if r, ok := o.Reading("fast"); !ok && round > 0 { // the first round finds out which are slow
				t.Fatalf("round %d: %s", round, r.Problem)
			}
		}
	})
}

func TestStartupIsMeasured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFleet(t, group("web", 1, 0, 9))
		check := func(when string, last, want time.Duration) {
			if got := c.observe(t, nil, fsm.Observation{Startup: fsm.Duration(last)}, "").Startup.Std(); got.Round(time.Second) != want {
				t.Errorf("%s: %s, want %s", when, got, want)
			}
		}
		c.Run("web", "i1", "n1", fsmtest.Address, fsm.Unknown)
		check("at first", 0, time.Minute)
		for _, h := range []fsm.Health{fsm.Healthy, fsm.Unhealthy, fsm.Healthy} {
			elapse(12 * time.Second)
			c.Report("i1", "", h)
			check(string(h), time.Minute, 12*time.Second)
		}
		next := group("web", 1, 0, 9)
		next.Group.Version = 2
		c.must(t, template("app", 0.2), next)
		check("a version that has not started yet", 7*time.Second, 7*time.Second)
	})
}

// BenchmarkObserve makes the observations of 1,000 groups of 3 instances, each of which 3 proxies send requests to.
func BenchmarkObserve(b *testing.B) {
	c := crowd(b, 3, 1000, 3)
	c.fillUp(b, true)
	s := c.State()
	var list []scaling.MetricSample
	for n := range s.Nodes.All() {
		list = append(list, scaling.MetricSample{Node: n, Instance: scaling.FromProxy})
		for g := range s.Groups.All() {
			list = append(list, scaling.MetricSample{Node: n, Group: g, Instance: scaling.FromProxy, Metric: "requests", Value: 7})
			for k, metric := range []string{"cpu", "memory", "inflight", "responseTime"} {
				for id, i := range s.InstancesOf(g) {
					if k >= 2 || i.Node == n {
						list = append(list, scaling.MetricSample{Node: n, Group: g, Instance: id, Metric: metric, Value: 7, At: time.Now()})
					}
				}
			}
		}
	}
	a := scaling.NewAutoscaler(scaling.AutoscalerConfig{}, c, fixed(func() ([]scaling.MetricSample, error) { return list, nil }))
	basis := fsm.Basis{Policies: []*fsm.Policy{{Metric: "requests"}, {Metric: "requests"}, {Metric: "cpu"}}}
	web := fsm.Group{Template: "app", Version: 1, Desired: 3, Service: &fsm.Service{}}
	for b.Loop() {
		observe := a.Gather(b.Context())
		for web.Name = range s.Groups.All() {
			observe(s, &web, &basis)
		}
	}
}

func TestIdleSideDoesNotLowerTheMean(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := warmAndCold(t)
		c.BeginRollout("web")
		c.RunIn(fsm.PoolCanary, "web", "i4", "n1", fsmtest.Address)
		elapse(2 * time.Minute)
		last := fsm.Observation{Readings: []fsm.Reading{{Metric: "cpu", Total: 240}}}
		o := c.observe(t, nil, last, "n1 n2 n1/@proxy/requests=240 n1/i1/cpu=80 n2/i2/cpu=80 n1/i3/cpu=80 n1/i4/cpu=0")
		for _, metric := range []string{"cpu", "requests"} {
			if r, _ := o.Reading(metric); r.Value != 80 {
				t.Errorf("%s is %v for each instance, want 80", metric, r.Value)
			}
		}
	})
}

// The group has size 3, and its load was 210 a round ago.
func TestLoadDuringASplit(t *testing.T) {
	const idle = "n1/i1/cpu=0 n2/i2/cpu=0 n1/i3/cpu=0"
	for _, k := range []struct {
		name                      string
		share, canaries, baseline int
		age                       time.Duration
		samples                   string
		want                      float64
	}{
		{"a switch to instances that warm up", 100, 3, 0, 0, idle + " n1/c0/cpu=70 n1/c1/cpu=70 n1/c2/cpu=70", 210},
		{"more load after a switch", 100, 3, 0, time.Hour, idle + " n1/c0/cpu=100 n1/c1/cpu=100 n1/c2/cpu=100", 300},
		{"less load after a switch", 100, 3, 0, time.Hour, idle + " n1/c0/cpu=10 n1/c1/cpu=10 n1/c2/cpu=10", 30},
		{"a step that warms up", 50, 2, 2, 0, idle + " n1/c0/cpu=90 n1/c1/cpu=90 n1/b0/cpu=90 n1/b1/cpu=90", 210},
		{"more load during a step", 50, 2, 2, time.Hour, idle + " n1/c0/cpu=90 n1/c1/cpu=90 n1/b0/cpu=90 n1/b1/cpu=90", 270},
		{"a canary that spins", 5, 1, 1, time.Hour, "n1/i1/cpu=60 n2/i2/cpu=60 n1/i3/cpu=60 n1/c0/cpu=100 n1/b0/cpu=10", 210},
	} {
		t.Run(k.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := warmAndCold(t)
				c.BeginRollout("web")
				elapse(2 * time.Minute)
				for n := range k.canaries {
					c.RunIn(fsm.PoolCanary, "web", fmt.Sprint("c", n), "n1", fsmtest.Address)
				}
				for n := range k.baseline {
					c.RunIn(fsm.PoolBaseline, "web", fmt.Sprint("b", n), "n1", fsmtest.Address)
				}
				c.SetShare("web", k.share)
				elapse(k.age)
				o := c.observe(t, nil, fsm.Observation{Readings: []fsm.Reading{{Metric: "cpu", Total: 210}}}, k.samples)
				if r, _ := o.Reading("cpu"); r.Total != k.want || o.Serving != 3 {
					t.Errorf("a load of %v on %d instances, want %v on 3", r.Total, o.Serving, k.want)
				}
			})
		})
	}
}

// The group has size 3, and the metric added up to 30 a round ago.
func TestPushedMetricDuringASplit(t *testing.T) {
	for _, k := range []struct {
		name                     string
		share                    int
		down                     fsm.Operator
		stable, canary, baseline float64 // the value of each instance in a pool
		value, total             float64
	}{
		{"before a switch", 0, fsm.Less, 10, 0, 0, 10, 30},
		{"after a switch", 100, fsm.Less, 0, 10, 0, 10, 30},
		{"more load", 100, fsm.Less, 0, 15, 0, 15, 45},
		{"less load", 100, fsm.Less, 0, 2, 0, 2, 6},
		{"a step", 25, fsm.Less, 5, 2.5, 2.5, 10, 30},
		{"the same on idle instances", 100, fsm.Less, 10, 10, 10, 10, 30},
		{"below zero", 100, fsm.Less, -10, -10, -10, -10, -90},
		{"higher on idle instances", 100, fsm.Greater, 16, 10, 16, 14, 126},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := warmAndCold(t)
			c.Node(fsm.Node{Name: "n3", Labels: map[string]string{fsm.WeightLabel: "4"}})
			c.must(t, fsm.PutPolicy{Policy: fsm.Policy{Group: "web", Name: "quiet", Metric: "jobs", Operator: k.down, Threshold: 1, Direction: fsm.Down, Adjustment: 1}})
			c.BeginRollout("web")
			var samples string
			for n := 1; n <= 3; n++ {
				c.RunIn(fsm.PoolCanary, "web", fmt.Sprint("c", n), "n3", fsmtest.Address)
				c.RunIn(fsm.PoolBaseline, "web", fmt.Sprint("b", n), "n1", fsmtest.Address)
				samples += fmt.Sprintf(" n1/i%d/jobs=%v n1/c%[1]d/jobs=%[3]v n1/b%[1]d/jobs=%[4]v", n, k.stable, k.canary, k.baseline)
			}
			c.SetShare("web", k.share)
			elapse(2 * time.Minute)
			o := c.observe(t, nil, fsm.Observation{Readings: []fsm.Reading{{Metric: "jobs", Total: 30}}}, samples)
			if r, _ := o.Reading("jobs"); r.Value != k.value || r.Total != k.total {
				t.Errorf("%s: %v each and %v in all, want %v and %v", k.name, r.Value, r.Total, k.value, k.total)
			}
		})
	}
}
