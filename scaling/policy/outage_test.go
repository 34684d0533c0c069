package policy_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

const siteSeeds = 10

func (s *site) why() string {
	why := policy.Explain("web", s.Basis, nil, s.last().At)
	return fmt.Sprintf("the sizes are %v: %s; %s; %s", s.sizes(), policy.Reason(&s.records[len(s.records)-1]), why.Overload, strings.Join(why.Held, "; "))
}

// The short outages end before, during and after their first trial.
func TestNoOutageLeavesACapacity(t *testing.T) {
	for name, begin := range outages {
		taught := map[int]int{}
		for _, seconds := range []time.Duration{10, 15, 20, 25, 30, 40, 50, 70, 180, 370} {
			for seed := range uint64(siteSeeds) {
				for _, rules := range []int{4, 5} {
					s := newSite(rules, seed).run(time.Minute)
					begin(s)
					endOutage(s.run(seconds * time.Second))
					if s.run(time.Minute).last().Capacity.Requests == 0 {
						continue
					}

					taught[rules]++
					if rules == 5 {
						t.Errorf("%s for %d s, seed %d: has learned %+v; %s", name, seconds, seed, s.last().Capacity, s.why())
					}
				}
			}
		}
		if taught[4] == 0 {
			t.Errorf("%s: the scene does not mislead the earlier rules", name)
		}
	}
}

func TestTrialInAnOutageIsUndoneAndKeepsItsBackoff(t *testing.T) {
	for name, begin := range outages {
		for seed := range uint64(siteSeeds) {
			s := newSite(5, seed).run(time.Minute)
			begin(s)
			if took := s.runUntil((*fsm.Evaluation).UndoesTrial); took > 2*time.Minute || s.last().Capacity.Requests != 0 {
				t.Errorf("%s, seed %d: after %s, the capacity is %+v; %s", name, seed, took, s.last().Capacity, s.why())
			}

			size := s.Desired
			took := s.runUntil(func(e *fsm.Evaluation) bool { return e.Overload.State != fsm.OverloadUndone })
			if took < 5*time.Minute || size > 3 {
				t.Errorf("%s, seed %d: the back-off at %d instances has lasted %s; %s", name, seed, size, took, s.why())
			}
		}
	}
}

func TestOneGoodIntervalEndsNoBackoff(t *testing.T) {
	b := newBusy(t, target("load", "requests"))
	b.each, b.database = 100, 2
	b.run(60).wantWhy("trial undone")
	b.database = 15
	b.run(5)
	b.database = 2
	b.run(60).wantWhy("trial undone")
	b.database = 15
	if b.run(35).last.Evaluation.Overload.Failures != 0 {
		t.Error("a lasting gain has not ended the back-off")
	}
}

func TestTrialIsUndoneIfRequestsThenFailAtOnce(t *testing.T) {
	s := newSite(5, 1).run(time.Minute)
	silentResolver(s)
	s.runUntil(func(e *fsm.Evaluation) bool {
		return e.Overload.After.Serving > 2 && e.Overload.State == fsm.OverloadTrial
	})
	s.took = takes(tick)
	if took := s.runUntil((*fsm.Evaluation).UndoesTrial); took > time.Minute || s.last().Capacity.Requests != 0 {
		t.Errorf("after %s, the capacity is %+v; %s", took, s.last().Capacity, s.why())
	}
}

// In each scene the target is too high, so only trials find the size that is needed.
var realOverloads = map[string]struct {
	begin func(*site)
	need  int
}{
	"more load":                   {func(s *site) { s.rate = 35 }, 5},
	"more clients that wait":      {func(s *site) { s.rate, s.clients = 35, 60 }, 5},
	"every request times out":     {func(s *site) { s.rate, s.timeout, s.wastes = 35, time.Second, true }, 5},
	"a slower dependency":         {func(s *site) { s.took = takes(500 * time.Millisecond) }, 4},
	"a much slower dependency":    {func(s *site) { s.took = takes(1500 * time.Millisecond) }, 10},
	"more load on hashed clients": {func(s *site) { s.rate, s.hash, s.keys = 35, fsm.HashOfAddress, 1000 }, 5},
}

// modestSite has instances that handle 8 requests/s, and gets 12.
func modestSite(rules int, seed uint64) *site {
	s := newSite(rules, seed)
	s.rate, s.workers, s.took = 12, 2, takes(250*time.Millisecond)
	s.Policies = defaults("requests", 50)
	return s
}

func TestRealOverloadGrowsAsFastAsByRules4(t *testing.T) {
	for name, k := range realOverloads {
		took, late := map[int]time.Duration{}, map[int]int{}
		for _, rules := range []int{4, 5} {
			for seed := range uint64(siteSeeds) {
				s := modestSite(rules, seed)
				s.rate = 6
				s.run(time.Minute).rate = 12
				k.begin(s)
				took[rules] += s.runUntil(func(e *fsm.Evaluation) bool { return e.To >= k.need })
				for range 5 * time.Minute / interval {
					if s.run(interval).Desired < k.need {
						late[rules]++
					}
				}
			}
		}

		t.Logf("%s: grows in %s by rules 4, and %s by rules 5; too small in %v evaluations", name, took[4]/siteSeeds, took[5]/siteSeeds, late)
		if took[5] > took[4] || late[5] > late[4] {
			t.Errorf("%s: rules 5 are slower", name)
		}
	}
}

func TestCapacityOfASlowdownEndsWithIt(t *testing.T) {
	for seed := range uint64(siteSeeds) {
		s := newSite(5, seed).run(time.Minute)
		s.took = takes(2 * time.Second)
		if s.run(10*time.Minute).Desired < 5 || s.last().Capacity.Requests == 0 {
			t.Errorf("seed %d: during the slowdown, %s", seed, s.why())
		}

		endOutage(s)
		if s.run(5*time.Minute).Desired != 2 || s.last().Capacity.Requests != 0 {
			t.Errorf("seed %d: after the slowdown, %s", seed, s.why())
		}
	}
}

// tiedSite has clients that call in a loop, and instances that serve 5 requests/s.
func tiedSite(rules int, hash string, keys int) *site {
	s := newSite(rules, 1)
	s.MinSize, s.Desired, s.MaxSize, s.Policies = 1, 1, 12, defaults("requests", 4)
	s.rate, s.clients, s.workers, s.took, s.hash, s.keys = 100, 12, 1, takes(200*time.Millisecond), hash, keys
	return s
}

func TestAHashThatTiesTheLoadIsNamed(t *testing.T) {
	for hash, want := range map[string]string{
		fsm.HashOfAddress: "another --balancer", fsm.HashOfSession: "--sessions shared", "header:Tenant": "the hash of header:Tenant keeps",
	} {
		if earlier := tiedSite(4, hash, 1).run(3 * time.Minute); strings.Contains(earlier.why(), want) {
			t.Errorf("%s: by the earlier rules, %s", hash, earlier.why())
		}

		s, trials := tiedSite(5, hash, 1).run(30*time.Second), 0
		for range time.Hour / interval {
			if s.run(interval).last().UndoesTrial() {
				trials++
			}
			if why := s.why(); strings.Contains(why, "database") {
				t.Fatalf("%s: %s", hash, why)
			}
		}
		if !strings.Contains(s.why(), want) || slices.Max(s.sizes()) > 6 || s.Desired > 3 || trials < 2 || trials > 4 {
			t.Errorf("%s: after %d trials, %s", hash, trials, s.why())
		}
	}
}

func TestGrowthPartsTwoTenantsOfOneInstance(t *testing.T) {
	tied := 0
	for first := range 20 {
		s := tiedSite(5, "header:Tenant", 2)
		s.MinSize, s.Desired, s.launched = 3, 3, 100*first
		if s.run(interval).last().Idle < 2 {
			continue
		}

		tied++
		if s.runUntil(func(e *fsm.Evaluation) bool { return e.Completed > 9 }) >= 10*time.Minute && s.run(time.Hour).last().Completed < 9 {
			t.Errorf("the tenants have not parted; %s", s.why())
		}
	}
	if tied == 0 {
		t.Error("no scene begins with both tenants on one instance")
	}
}

func TestBusyShardsAreNamedAfterAnUndoneTrial(t *testing.T) {
	p := &pinned{clients: 16, reached: 2}
	w := p.in(defaults("requests", 20)...)
	w.MinSize, w.Desired, w.MaxSize, w.sizes = 3, 3, 12, []int{3}
	observe := w.before
	w.before = func(b *fsm.Basis, o *fsm.Observation) {
		observe(b, o)
		o.Sticky, o.Hash, o.Shards = false, fsm.HashOfShard, fsm.RoutedShards{Keyspace: "rooms", Count: 64, Share: 0.3}
	}

	if why := w.run(2 * time.Minute).why(); w.peak() == 3 || !strings.Contains(why, "a few busy shards") || strings.Contains(why, "database") {
		t.Errorf("the sizes are %v: %s", w.changes(), why)
	}
}

// Without the requests in flight, only the length of a dip tells it from a relief.
func TestADipOfTheQueueKeepsNoTrial(t *testing.T) {
	b := newBusy(t, target("load", "requests"))
	b.each, b.database = 100, 8
	b.run(10).want(4, "a trial")
	b.database = 20
	if b.run(15).last.Evaluation.Capacity.Requests == 0 {
		t.Fatal("the dip has taught nothing that could be erased")
	}

	b.database = 8
	for range 12 {
		if b.run(5).last.Evaluation.Overload.State == fsm.OverloadHelped {
			t.Fatal("the trial was kept")
		}
	}
	if c := b.last.Evaluation.Capacity; c.Requests != 0 || b.Desired != 2 {
		t.Errorf("the group has %d instances, and has learned %+v", b.Desired, c)
	}
}

// Instances that waste their work complete fewer requests under overload, as in an outage.
func TestAnOverloadThatReturnsAfterAScaleInTeachesACapacity(t *testing.T) {
	overloads := map[int]int{}
	for _, rules := range []int{4, 5} {
		for seed := range uint64(siteSeeds) {
			s := modestSite(rules, seed)
			s.rate, s.timeout, s.wastes = 14, time.Second, true
			for _, r := range s.run(30 * time.Minute).records {
				if r.Evaluation.Overload.Since == r.Evaluation.At.Unix() {
					overloads[rules]++
				}
			}
		}
	}

	t.Logf("overloads by rules: %v", overloads)
	if overloads[5] > 2*overloads[4] {
		t.Errorf("overloads by rules: %v", overloads)
	}
}
