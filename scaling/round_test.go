//go:build unix

package scaling_test

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/policy"
)

func tracking(group, name string, kind fsm.PolicyType, metric string) fsm.PutPolicy {
	return fsm.PutPolicy{Policy: fsm.Policy{Group: group, Name: name, Type: kind, Metric: metric, Target: 100}}
}

func hourly(group string) fsm.PutPolicy {
	return fsm.PutPolicy{Policy: fsm.Policy{Group: group, Name: "hourly", Type: fsm.PolicySchedule,
		Schedule: &fsm.Schedule{Cron: "40 * * * *", TimeZone: "Europe/Berlin", Duration: fsm.Duration(5 * time.Minute), Floor: 9}}}
}

func snapshotOf(t *testing.T, s *fsm.State) *bytes.Buffer {
	var b bytes.Buffer
	must(t, s.WriteSnapshot(&b))
	return &b
}

// doomed is the cluster as a leader sees it that is lost after some proposals: before the next
// one is applied, or before it hears of that.
type doomed struct {
	*cluster
	left    int
	applies bool
	die     context.CancelFunc
}

func (d *doomed) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	if d.left--; d.left >= 0 {
		return d.cluster.Propose(ctx, cmd)
	}
	if d.applies {
		_, _ = d.cluster.Propose(ctx, cmd)
	}
	d.die()
	return fsm.Result{}, ctx.Err()
}

// TestLostLeadersChangeNothing compares all decisions, with their times, under one leader and under more than 500.
func TestLostLeadersChangeNothing(t *testing.T) {
	wave := fixed(func() ([]scaling.MetricSample, error) {
		now := float64(time.Now().Unix() % 86400)
		return []scaling.MetricSample{{Node: "n1", Group: "web", Metric: "jobs", Value: 700 + 500*math.Sin(now/200) + 100*math.Sin(now/23), At: time.Now()}}, nil
	})
	story := func(reign int) (decisions []string, leaders uint64) {
		synctest.Test(t, func(t *testing.T) {
			c, web, minute := newCluster(), group("web", 2, 1, 50), new(fsm.Duration(time.Minute))
			web.Group.Scaling = fsm.Scaling{Grow: fsm.Restraint{Window: new(*minute / 4), Rate: 3}, Shrink: fsm.Restraint{Window: new(2 * *minute), Cooldown: minute}}
			c.fleet(t)
			c.must(t, web, tracking("web", "load", fsm.PolicyTarget, "jobs"), hourly("web"))
			all, end := context.WithTimeout(t.Context(), time.Hour+time.Second)
			defer end()
			for rng := rand.New(rand.NewPCG(1, 2)); all.Err() == nil; {
				leaders++
				c.SetTerm(leaders)
				ctx, die := context.WithTimeout(all, time.Duration(rng.Int64N(int64(reign)*int64(10*time.Second))))
				_ = scaling.NewAutoscaler(scaling.AutoscalerConfig{}, &doomed{c, rng.IntN(reign), rng.IntN(2) == 0, die}, wave).Run(ctx, leaders)
				die()
			}
			decisions = replayed(t, c)
		})
		return decisions, leaders
	}
	calm, one := story(1e7)
	shaky, many := story(3)
	if one != 1 || many <= 500 || len(calm) < 50 || !slices.Equal(calm, shaky) {
		t.Errorf("%d leader: %q\n%d leaders: %q", one, calm, many, shaky)
	}
	t.Logf("%d leaders made the same %d decisions as one", many, len(shaky))
}

// replayed lists all decisions that were ever written, and checks that each comes out the same again.
func replayed(t *testing.T, c *cluster) (list []string) {
	for _, set := range c.Changes() {
		for _, change := range set.Changes {
			if d, ok := change.New().(*fsm.Decision); ok {
				if _, same := policy.Replay(d.Record); !same {
					t.Errorf("the replay of decision %d differs", d.ID)
				}
				list = append(list, fmt.Sprint(d.ID, d.At.Unix(), policy.Reason(d.Record)))
			}
		}
	}
	return list
}

// TestReplayWithAQueue: the record keeps what a policy reads of the evaluation before.
func TestReplayWithAQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := withInstances(t)
		c.must(t, tracking("web", "load", fsm.PolicyTarget, "requests"))
		loops(t, c.autoscaler(t, scaling.AutoscalerConfig{}, fixed(func() ([]scaling.MetricSample, error) {
			return []scaling.MetricSample{{Group: "web", Metric: "requests", Value: 60, At: time.Now()}, {Group: "web", Metric: "waiting", Value: 20, At: time.Now()}}, nil
		}), 1))
		elapse(time.Minute)
		if list := replayed(t, c); len(list) < 2 {
			t.Errorf("the queue has changed no verdict: %q", list)
		}
	})
}

// Before rounds, a group's breaches were stored only in its decisions.
func TestBreachesOfOldDecisionsCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClusterAt(fsm.LevelDeployments)
		c.fleet(t)
		c.must(t, group("web", 2, 1, 12), fsm.PutPolicy{Policy: *up(3, 1)})
		for n := range 2 {
			c.must(t, fsm.RecordDecision{Term: 1, Decision: fsm.Decision{
				Group: "web", From: 2, To: 2, Metrics: map[string]float64{"cpu": 90},
				Proposals: []fsm.Proposal{{Policy: "up", Verdict: fsm.VerdictPending, Breaches: n + 1, Periods: 3}},
			}})
			elapse(5 * time.Second)
		}

		c.must(t, fsm.RaiseLevel{To: fsm.NewestLevel})
		loops(t, c.autoscaler(t, scaling.AutoscalerConfig{}, fixed(func() ([]scaling.MetricSample, error) {
			return []scaling.MetricSample{{Group: "web", Metric: "cpu", Value: 90, At: time.Now()}}, nil
		}), 1))
		elapse(time.Second)
		if m := c.memory(); m.Last.To != 3 || m.Evaluations != 3 || c.State().Windows.Len() > 0 {
			t.Errorf("want a scale-out in the third evaluation, and no windows: %+v", m)
		}
	})
}

func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// measured gives the built-in metrics of every instance, with some scatter.
func measured(s *fsm.State, rng *rand.Rand, into []scaling.MetricSample) []scaling.MetricSample {
	for _, i := range s.Instances.All() {
		for _, metric := range []string{"cpu", "memory", "requests", "inflight", "responseTime"} {
			into = append(into, scaling.MetricSample{Node: i.Node, Group: i.Group, Instance: i.ID, Metric: metric, Value: 65 + 4*rng.NormFloat64(), At: time.Now()})
		}
	}
	return into
}

var roundGroups = flag.Int("groups", 20, "how many groups TestCostOfARound has")

// TestCostOfARound bounds the entries and bytes of groups with three policies and three instances, and
// prints the CPU time from the samples to the applied entry.
func TestCostOfARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rounds = 60
		groups, c := *roundGroups, crowd(t, 3, *roundGroups, 3)
		c.fillUp(t, true)
		for name := range c.State().Groups.All() {
			c.must(t, group(name, 3, 1, 20), tracking(name, "load", fsm.PolicyTarget, "requests"), tracking(name, "ahead", fsm.PolicyPredictive, "requests"), hourly(name))
		}
		var last fsm.Command
		c.refuse = func(cmd fsm.Command) error { last = cmd; return nil }
		rng, from := rand.New(rand.NewPCG(1, 2)), c.State().Index()
		samples := measured(c.State(), rng, nil)
		loops(t, c.autoscaler(t, scaling.AutoscalerConfig{}, fixed(func() (list []scaling.MetricSample, _ error) {
			c.with(func() { list = samples })
			return list, nil
		}), 1))
		elapse(4 * time.Second)
		var spent time.Duration
		for range rounds {
			c.with(func() { samples = measured(c.Cluster.State(), rng, samples[:0]) })
			c.Forget()
			before := cpuTime()
			elapse(5 * time.Second)
			spent += cpuTime() - before
		}
		sealed, err := fsm.Seal(last, "", "")
		entries, size := c.State().Index()-from, len(sealed.Body)/groups
		if err != nil || entries != rounds+1 || size > 220 {
			t.Errorf("%d entries for %d rounds, of %d bytes a group: %v", entries, rounds+1, size, err)
		}
		t.Logf("%d groups: a round is one entry of %d bytes a group, and takes %s of CPU", groups, size, spent/rounds)
	})
}

// TestStateOfAGroupIsBounded changes the size until every list of the group is full.
func TestStateOfAGroupIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, web := newCluster(), group("web", 2, 1, 10_000)
		c.fleet(t)
		before := snapshotOf(t, c.State()).Len()
		web.Group.Scaling.Shrink = fsm.Restraint{Window: new(fsm.Duration), Cooldown: new(fsm.Duration)}
		c.must(t, web, tracking("web", "load", fsm.PolicyTarget, "jobs"), tracking("web", "ahead", fsm.PolicyPredictive, "jobs"), hourly("web"))
		loops(t, c.autoscaler(t, scaling.AutoscalerConfig{}, fixed(func() (list []scaling.MetricSample, _ error) {
			for _, metric := range []string{"cpu", "memory", "requests", "inflight", "responseTime", "jobs"} {
				list = append(list, scaling.MetricSample{Node: "n1", Group: "web", Metric: metric, Value: 5000 + 4000*math.Sin(float64(time.Now().Unix())/100), At: time.Now()})
			}
			return list, nil
		}), 1))
		elapse(time.Hour)
		size := snapshotOf(t, c.State()).Len() - before
		t.Logf("%d bytes of state for a group", size)
		if size > 50_000 || len(scalings(c.State())) != fsm.ActivitiesKept {
			t.Errorf("that is over 50,000, or its %d activities are too few to tell", len(scalings(c.State())))
		}
	})
}
