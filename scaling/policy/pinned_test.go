package policy_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// pinned is a group of 1 in [1, 6]. Its clients call it in a loop, and reach only some instances, which serve 5 requests/s.
type pinned struct {
	clients, reached int
	isFrozen         bool
}

func (p *pinned) in(policies ...*fsm.Policy) *world {
	w := newWorld(1, &gauge{Name: "queue", IsQueue: true}, policies...)
	w.MaxSize = 6
	w.before = func(_ *fsm.Basis, o *fsm.Observation) {
		loaded := min(p.reached, o.Serving)
		if p.isFrozen {
			o.Shards = fsm.RoutedShards{Keyspace: "rooms", Count: 64, FrozenOwners: loaded}
		} else {
			o.Sticky, o.Idle, o.SlowScaleIn = true, o.Serving-loaded, fsm.SlowForSessions
		}

		clients, busy := float64(p.clients), float64(min(loaded, p.clients))
		o.Completed = 5 * busy
		for _, r := range []fsm.Reading{
			{Metric: "requests", Total: o.Completed}, {Metric: "inflight", Total: clients}, {Metric: "waiting", Total: clients - busy},
			{Metric: "cpu", Total: 100 * busy}, {Metric: "responseTime", Total: 200 * clients / max(busy, 1) * float64(o.Serving)},
		} {
			r.Value = r.Total / float64(o.Serving)
			o.Readings = append(o.Readings, r)
		}
	}
	return w
}

func policiesOfPinned() map[string][]*fsm.Policy {
	all := eachKindOfPolicy()
	all["requests"] = defaults("requests", 4)
	return all
}

func TestLoadThatCannotMoveGrowsNothing(t *testing.T) {
	for want, isFrozen := range map[string]bool{"sticky sessions keep the load on 1 of": false, "keyspace rooms is frozen": true} {
		for name, policies := range policiesOfPinned() {
			p := &pinned{clients: 16, reached: 1, isFrozen: isFrozen}
			earlier, w := p.in(policies...), p.in(policies...)
			earlier.MaxRules = 3
			if earlier.run(time.Hour).peak() == 1 || strings.Contains(earlier.why(), want) {
				t.Errorf("%s: the earlier rules have made the sizes %v: %s", name, earlier.changes(), earlier.why())
			}

			for range time.Hour / interval {
				e := w.run(interval).last.Evaluation
				if e.To > e.From && (e.Idle > 0 || isFrozen) {
					t.Fatalf("%s: %s", name, policy.Reason(&w.last))
				}
			}
			if why := w.why(); !strings.Contains(why, want) || strings.Contains(why, "database") {
				t.Errorf("%s: the sizes are %v: %s", name, w.changes(), why)
			}

			p.clients = 0
			if c := w.run(time.Minute).last.Evaluation.Capacity; c.Requests != 0 && c.Requests < 5 {
				t.Errorf("%s: idle instances have taught a capacity of %v", name, c.Requests)
			}
		}
	}
}

func TestStickyGroupGrowsWhenSessionsReachItsIdleInstances(t *testing.T) {
	p := &pinned{clients: 16, reached: 1}
	w := p.in(defaults("requests", 4)...).run(10 * time.Minute)
	p.reached = 6
	if w.run(10 * time.Minute); w.Desired != 6 || w.last.Evaluation.ShardLimit != "" {
		t.Errorf("the sizes are %v: %s", w.changes(), w.why())
	}
}

func TestIdleInstanceHoldsBursts(t *testing.T) {
	w := (&pinned{clients: 16, reached: 1}).in(defaults("requests", 4)...).run(10 * time.Minute)
	o := policy.ObserveBurst(&w.Basis, w.last.Evaluation.At.Add(time.Second), w.Desired, fsm.Burst{Requests: 100})
	if e := policy.Decide(&w.Basis, &o); e.To != e.From || len(e.Clamps) == 0 {
		t.Errorf("the burst has made %+v", e)
	}
}

func TestBurstsAtMostDoubleAStickyGroup(t *testing.T) {
	for name, k := range map[string]struct {
		rules, want int
		isSticky    bool
		hash        string
	}{
		"sticky sessions":   {rules: 4, isSticky: true, want: 2},
		"hashed sessions":   {rules: 4, want: 6},
		"an untried hash":   {rules: 5, hash: fsm.HashOfAddress, want: 2},
		"the earlier rules": {rules: 3, isSticky: true, want: 6},
	} {
		w := (&pinned{reached: 1}).in(defaults("requests", 4)...).run(time.Minute)
		w.MaxRules, w.Memory.Last.Sticky, w.Memory.Last.Hash = k.rules, k.isSticky, k.hash
		for second := range time.Duration(3) {
			o := policy.ObserveBurst(&w.Basis, w.last.Evaluation.At.Add((1+second)*time.Second), w.Desired, fsm.Burst{Requests: 16, Waiting: 15})
			w.Advance(new(policy.Decide(&w.Basis, &o)))
		}
		if w.Desired != k.want {
			t.Errorf("%s: the group has %d instances, want %d", name, w.Desired, k.want)
		}
	}
}

// The one client makes 5 requests/s, which is too much for its instance at a target of 4.
func TestForecastGrowsAStickyGroupUnlessItsLoadIsPinned(t *testing.T) {
	for target, grows := range map[float64]bool{4: false, 5: true} {
		policies := defaults("requests", target)
		w := (&pinned{clients: 1, reached: 1}).in(policies...)
		w.MinSize, w.Desired = 2, 2
		observe := w.run(time.Minute).before
		w.before = func(b *fsm.Basis, o *fsm.Observation) {
			observe(b, o)
			o.Forecasts = []fsm.Forecast{{Policy: policies[1].Name, Load: 18}}
		}

		e := w.run(time.Minute).last.Evaluation
		if e.Idle == 0 || (w.Desired > 2) != grows || (e.ShardLimit == "") != grows {
			t.Errorf("target %v: the sizes are %v: %s", target, w.changes(), w.why())
		}
	}
}

func TestDeliveriesThatTimeOutTeachNoCapacity(t *testing.T) {
	// The overload is seen after 5 s, and its trial has ended it after 15 s.
	for name, k := range map[string]struct {
		from, until, rules int
		learns             bool
	}{
		"no timeouts":          {learns: true},
		"throughout":           {from: 0, until: 60},
		"only at first":        {from: 0, until: 5},
		"only after the trial": {from: 30, until: 40},
		"by the earlier rules": {from: 0, until: 60, rules: 3, learns: true},
	} {
		b := newBusy(t, target("load", "requests"))
		b.MaxRules = k.rules
		for second := 0; second < 60; second += 5 {
			b.seen.DeliveryTimeouts = k.from <= second && second < k.until
			b.run(5)
		}
		if c := b.last.Evaluation.Capacity; (c.Requests > 0) != k.learns || b.Desired != 4 {
			t.Errorf("%s: the group has %d instances, and has learned %+v", name, b.Desired, c)
		}
	}
}
