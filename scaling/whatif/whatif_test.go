package whatif_test

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/history"
	"github.com/pacelinehq/paceline/scaling/whatif"
)

func minutes(n int, load float64) []float64 { return slices.Repeat([]float64{load}, n) }

// web returns a group that had 6 instances, each of which carries 100 requests a second.
func web(parts ...[]float64) whatif.Subject {
	load := slices.Concat(parts...)
	return whatif.Subject{
		Group: "web",
		Basis: fsm.Basis{MinSize: 1, MaxSize: 20, Price: 0.5, Scaling: fsm.Scaling{Shrink: fsm.Restraint{Window: new(fsm.Duration(time.Hour))}}, Policies: []*fsm.Policy{
			{Group: "web", Name: "load", Type: fsm.PolicyTarget, Metric: "requests", Target: 100},
			{Group: "web", Name: "sale", Type: fsm.PolicySchedule, Enabled: new(false), Schedule: &fsm.Schedule{Cron: "0 0 * * *", Duration: fsm.Duration(time.Hour), Floor: 15}},
		}},
		Series: &history.Series{Step: time.Minute, Desired: minutes(len(load), 6), Serving: minutes(len(load), 6), Metrics: []history.Metric{{Name: "requests", Total: load}}},
	}
}

func run(t *testing.T, s whatif.Subject, with ...string) *client.Backtest {
	t.Helper()
	b, err := whatif.Backtest(t.Context(), s, client.BacktestRequest{With: with, Points: 100})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func mentions(t *testing.T, texts []string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(strings.Join(texts, "\n"), part) {
			t.Errorf("%q lacks %q", texts, part)
		}
	}
}

func TestAsItWasIgnoresTheLimitsOfToday(t *testing.T) {
	s := web(minutes(45, 500), minutes(15, 700))
	s.Basis.MaxSize = 3
	b := run(t, s)
	if was := b.Runs[0]; was.Name != "recorded sizes" || was.InstanceHours != 6 || *was.Cost != 3 || was.AboveCapacity != 25 {
		t.Error(whatif.Table(b))
	}
	mentions(t, b.Notes, "the peak needs 7 instances")
}

func TestGapsAreNeverLoadZero(t *testing.T) {
	gap := math.NaN()
	b := run(t, web(minutes(3, gap), minutes(10, 500), minutes(10, gap), minutes(10, 500), minutes(180, gap), minutes(30, 700), minutes(3, gap)))
	if was := b.Runs[0]; b.Scored.Std() != time.Hour || was.InstanceHours != 6 || was.AboveCapacity != 50 {
		t.Error(b.Scored, whatif.Table(b))
	}
	for _, p := range b.Runs[1].Timeline {
		if p.Need < 5 || p.To.Sub(p.From) > time.Minute {
			t.Fatalf("%+v", p)
		}
	}
	mentions(t, b.Notes, "short gaps (10m in total)", "long gaps (3h in total)")
}

func TestChangesApplyToACopy(t *testing.T) {
	load := slices.Concat(minutes(10, 500), minutes(30, 100))
	for with, dearer := range map[string]bool{
		"load.target=50": true, "sale=on": true, "sale=on sale.floor=18": true, "min=12": true, "more.type=target more.target=40": true,
		"shrink.window=1m": false, "scaling.shrink.window=1m shrink.rate=50%": false, "max-hourly-cost=1": false,
	} {
		s := web(load)
		b := run(t, s, strings.Fields(with)...)
		if gain := b.Runs[2].InstanceHours - b.Runs[1].InstanceHours; gain == 0 || gain > 0 != dearer || *b.Model.Capacity != 100 {
			t.Error(whatif.Table(b))
		}
		if !reflect.DeepEqual(s, web(load)) {
			t.Errorf("%s has changed the subject", with)
		}
	}
}

func TestPoliciesThatCannotBeSimulatedAreNamed(t *testing.T) {
	s := web(minutes(5, 500))
	m := &s.Series.Metrics[0]
	m.Name, m.Mean, s.Basis.Policies[0].Metric = "jobs", m.Total, "jobs"
	for name, metric := range map[string]string{"slow": "responseTime", "long": "jobs"} {
		s.Basis.Policies = append(s.Basis.Policies, &fsm.Policy{Group: "web", Name: name, Metric: metric, Operator: fsm.Greater, Direction: fsm.Up, Adjustment: 1})
	}
	mentions(t, run(t, s).Notes, "jobs is replayed as recorded", "policy slow is skipped", "policy long is skipped")
}

func TestBadRequests(t *testing.T) {
	for body, want := range map[string]string{
		`{"input":{"days":1e300}}`:                 "at most 92",
		`{"input":{"days":1e-300}}`:                "the recorded load starts at",
		`{"input":{"metric":"responseTime"}}`:      "cannot be summed",
		`{"input":{"metric":"jobs"}}`:              "no data for jobs",
		`{"points":1000000}`:                       "between 0 and 2000",
		`{"compare":["hpa","hpa"]}`:                "at most once",
		`{"compare":["keda"]}`:                     "knative",
		`{"with":["load"]}`:                        "POLICY=on",
		`{"with":["load.targt=1"]}`:                "did you mean load.target",
		`{"with":["load.target=NaN"]}`:             "above 0",
		`{"with":["load=maybe"]}`:                  "on, off or shadow",
		`{"with":["shrink.window=soon"]}`:          "a duration",
		`{"with":["shrink.window=9h"]}`:            "window",
		`{"with":["sale.time-zone=Mars"]}`:         "timeZone",
		`{"input":{"model":{"capacity":0}}}`:       "capacity",
		`{"input":{"model":{"price":1e308}}}`:      "price",
		`{"input":{"model":{"maxSize":99999999}}}`: "maxSize",
		`{"input":{"model":{"startup":"99h"}}}`:    "startup time",
		`{"input":{"model":{"warmup":"5m"}}}`:      "warm-up",
		`{"input":{"model":{"shape":"round"}}}`:    "steps",
	} {
		var req client.BacktestRequest
		if err := json.Unmarshal([]byte(body), &req); err != nil {
			t.Fatal(err)
		}
		if _, err := whatif.Backtest(t.Context(), web(minutes(5, 1)), req); err == nil || fsm.KindOf(err) != fsm.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", body, err, want)
		}
	}
}

func TestAnyRequestIsAnsweredOrRefused(t *testing.T) {
	keys := rapid.SampledFrom(strings.Fields("min max max-hourly-cost load sale load.target load.type sale.type x.type sale.ceiling grow.rate grow.window shrink.tolerance"))
	values := rapid.SampledFrom(strings.Fields("0 1 -1 5 1e-300 1e308 Inf 50% 1ns on off schedule step predictive"))
	change := rapid.Custom(func(t *rapid.T) string { return keys.Draw(t, "key") + "=" + values.Draw(t, "value") })
	rapid.Check(t, func(t *rapid.T) {
		load := rapid.SliceOfN(rapid.SampledFrom([]float64{300, 0, 1e30, 1e-30, math.NaN()}), 0, 8).Draw(t, "load")
		req := client.BacktestRequest{With: rapid.SliceOfN(change, 0, 2).Draw(t, "with"), Compare: whatif.Models(), Points: 5}
		req.Input.Model.Capacity = new(rapid.SampledFrom([]float64{100, 1e-9, 1e15}).Draw(t, "capacity"))
		b, err := whatif.Backtest(t.Context(), web(load), req)
		if err == nil {
			_, err = json.Marshal(b) // refuses NaN
		}
		if err != nil && fsm.KindOf(err) != fsm.Invalid {
			t.Fatal(err)
		}
	})
}

func TestBacktestEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := whatif.Backtest(ctx, web(minutes(5, 1)), client.BacktestRequest{}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestAdvice(t *testing.T) {
	for want, s := range map[string]whatif.Subject{
		"Not enough history":        web(minutes(600, 50), minutes(900, math.NaN()), minutes(1, 50)),
		"Keep the current settings": web(minutes(1440, 50)),
		"fewer instance-hours":      web(slices.Repeat(slices.Concat(minutes(30, 900), minutes(330, 50)), 4)),
	} {
		a, err := whatif.Advise(t.Context(), s, client.AdviceRequest{})
		if err != nil {
			t.Fatal(err)
		}
		mentions(t, []string{a.Summary}, want)
		if len(a.With) > 0 {
			mentions(t, a.Commands, "paceline group update web --shrink-window")
			if best := a.Backtest.Runs[1]; best.AboveCapacity > 1 || best.InstanceHours != run(t, s, a.With...).Runs[2].InstanceHours {
				t.Errorf("%+v misses the goal, or a backtest does not confirm it", best)
			}
		}
	}
}

func TestCost(t *testing.T) {
	for _, tt := range []struct {
		price       float64
		used        history.Usage
		want, noted string
	}{
		{2, history.Usage{Covered: 10 * time.Hour, InstanceHours: 30, Cost: 60, Peak: 4}, "2.00 60.00 80.00 25.0%", ""},
		{2, history.Usage{Covered: 4 * time.Hour, InstanceHours: 8, Cost: 16, Peak: 4}, "2.00 16.00 32.00 50.0%", "no history for the other 6h"},
		{2, history.Usage{Covered: 10 * time.Hour, InstanceHours: 30, Cost: 30, Peak: 3}, "2.00 30.00 30.00 0%", "price changed"},
		{1e308, history.Usage{Covered: 10 * time.Hour, InstanceHours: 30, Cost: math.Inf(1), Peak: 4}, "- - - 25.0%", "too large"},
		{2, history.Usage{}, "2.00 - - 0%", "no history"},
		{0, history.Usage{Covered: 10 * time.Hour, InstanceHours: 30, Peak: 4}, "- - - 25.0%", "no pricePerHour"},
	} {
		cluster, g := fsmtest.New(), fsm.Group{Name: "web", Template: "web", Version: 1, MaxSize: 5}
		cluster.Node(fsm.Node{Name: "n1"})
		cluster.Must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand, PricePerHour: tt.price}}, fsm.PutGroup{Group: g})
		cluster.Run("web", "i-1", "n1", "127.0.0.1:1", fsm.Healthy)
		c := whatif.Cost(cluster.State(), &g, tt.used, time.Date(2026, 3, 1, 10, 0, 0, 0, time.UTC))
		got := strings.Join([]string{whatif.Money(c.PerHour), whatif.Money(c.Month), whatif.Money(c.Fixed), whatif.Percent(c.Saved)}, " ")
		if got != tt.want || tt.noted == "" && len(c.Notes) > 0 {
			t.Errorf("got %s %q, want %s", got, c.Notes, tt.want)
		}
		mentions(t, c.Notes, tt.noted)
	}
}

func TestPoolCost(t *testing.T) {
	now := time.Date(2026, 3, 1, 10, 0, 0, 0, time.UTC)
	pool := &fsm.NodePool{Name: "w", Price: 0.5, Status: fsm.NodePoolStatus{NodeSeconds: 4 * 3600}}
	s := fsmtest.WithPoolRows(fsm.NewState(), []*fsm.NodePool{pool}, []*fsm.PoolMachine{
		{ID: "w-1", Pool: "w", State: fsm.PoolMachineDeleted, RequestedAt: now.Add(-9 * time.Hour)},
		{ID: "w-2", Pool: "w", State: fsm.PoolMachineDeleting, Confirmed: true, RequestedAt: now.Add(-2 * time.Hour)},
		{ID: "w-failed", Pool: "w", State: fsm.PoolMachineDeleting, RequestedAt: now.Add(-time.Minute)},
		{ID: "w-3", Pool: "w", State: fsm.PoolMachineRequested, RequestedAt: now.Add(time.Minute)},
		{ID: "x-1", Pool: "x", State: fsm.PoolMachineJoined, RequestedAt: now.Add(-time.Hour)},
	})

	c := whatif.PoolCost(s, pool, now)
	if c.Machines != 2 || c.MachineHours != 6 || *c.PerHour != 1 || *c.Total != 3 {
		t.Errorf("%+v", c)
	}

	pool.Price = 0
	if c := whatif.PoolCost(s, pool, now); c.PerHour != nil || c.Total != nil || c.MachineHours != 6 {
		t.Errorf("without a price: %+v", c)
	}
}
