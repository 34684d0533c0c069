package balance_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/routing/balance"
)

// remap is what happens to sessions when one of some endpoints is removed.
type remap struct {
	collateral float64 // share of the others' sessions that moved
	after      float64 // most loaded endpoint against the mean, by weight
	victims    float64 // the same, of the removed one's sessions
}

// remapOf removes an endpoint and counts, with hashes that are the same in each
// run: it cannot fail by chance.
func remapOf(t *testing.T, es []balance.Endpoint, removed, sessions int) remap {
	before := newSet(t, balance.Config{Policy: "hash"}, es)
	rest := slices.Delete(slices.Clone(es), removed, removed+1)
	after := newSet(t, balance.Config{Policy: "hash"}, rest)
	moved, victims := 0, 0
	load, extra := make([]int, len(rest)), make([]int, len(rest))
	for h := range uint64(sessions) {
		// Hashes in sequence, as of addresses: mixing is the package's task.
		a, b := before.Pick(&balance.Request{Hash: h}), after.Pick(&balance.Request{Hash: h})
		load[b]++
		switch {
		case a == removed:
			victims++
			extra[b]++
		case es[a].Key != rest[b].Key:
			moved++
		}
	}
	total := sumOf(shares(rest, true))
	m := remap{collateral: float64(moved) / float64(sessions-victims)}
	for i, w := range shares(rest, true) {
		m.after = max(m.after, float64(load[i])/float64(sessions)/(w/total))
		m.victims = max(m.victims, float64(extra[i])/float64(victims)/(w/total))
	}
	return m
}

// TestRemap holds the package to the measurements that the design is built on:
// rendezvous for 10 endpoints, Maglev for 100. Those had a million sessions;
// rendezvous is so even that the chance in these outweighs it, so it has more.
// Maglev's collateral depends on who goes: it is the mean of ten removals.
func TestRemap(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	cases := []struct {
		name     string
		es       []balance.Endpoint
		sessions int
		removed  []int
		limit    remap
	}{
		{"rendezvous", endpoints(10, nil), 4_000_000, []int{3}, remap{0, 1.003, 1.01}},
		{"weighted rendezvous", weights(1, 2, 3, 4, 5, 6, 7, 8, 9, 10), 4_000_000, []int{9}, remap{0, 1.01, 1.03}},
		{"maglev", endpoints(100, nil), 1_000_000, everyTenth(100), remap{0.0057, 1.03, 3.0}},
		{"weighted maglev", endpoints(100, func(i int, e *balance.Endpoint) { e.Weight = 1 + i%3 }), 2_000_000, []int{1, 41, 80}, remap{0.01, 1.03, 3.0}},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			var got remap
			for _, removed := range c.removed {
				m := remapOf(t, c.es, removed, c.sessions)
				got.collateral += m.collateral / float64(len(c.removed))
				got.after = max(got.after, m.after)
				got.victims = max(got.victims, m.victims)
			}
			t.Logf("collateral %.4f %%, most loaded %.4f, most victims %.3f", 100*got.collateral, got.after, got.victims)
			if got.collateral > c.limit.collateral || got.after > c.limit.after || got.victims > c.limit.victims {
				t.Errorf("got %+v, the limit is %+v", got, c.limit)
			}
		})
	}
}

func everyTenth(n int) (some []int) {
	for i := 0; i < n; i += 10 {
		some = append(some, i)
	}
	return some
}

// TestLightestIsReachable checks the table at its fullest: an endpoint of weight
// 1 among many of 256 has an entry.
func TestLightestIsReachable(t *testing.T) {
	es := endpoints(655, func(i int, e *balance.Endpoint) { e.Weight = 256 })
	es[17].Weight = 1
	if c := count(t, newSet(t, balance.Config{Policy: "hash"}, es), 1_000_000, 0); c[17] == 0 {
		t.Error("the lightest endpoint is never picked")
	}
}

// TestRemapRendezvousExactly checks, for any weights, that nothing moves but to
// or from the endpoint that came or went.
func TestRemapRendezvousExactly(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(2, balance.Rendezvous).Draw(t, "endpoints")
		es := endpoints(n, func(_ int, e *balance.Endpoint) { e.Weight = rapid.IntRange(1, 256).Draw(t, "weight") })
		removed := rapid.IntRange(0, n-1).Draw(t, "removed")
		rest := slices.Delete(slices.Clone(es), removed, removed+1)
		before := newSet(t, balance.Config{Policy: "hash"}, es)
		after := newSet(t, balance.Config{Policy: "ip_hash"}, rest)
		for _, h := range rapid.SliceOfN(rapid.Uint64(), 50, 50).Draw(t, "hashes") {
			a, b := before.Pick(&balance.Request{Hash: h}), after.Pick(&balance.Request{Hash: h})
			if a != removed && es[a].Key != rest[b].Key {
				t.Fatalf("hash %d moved from %s to %s when %s went", h, es[a].Key, rest[b].Key, es[removed].Key)
			}
			// Having tried it is the same as its removal.
			if i := before.Pick(&balance.Request{Hash: h, Tried: []int32{int32(removed)}}); es[i].Key != rest[b].Key {
				t.Fatalf("hash %d goes to %s without %s, and to %s when that was tried", h, rest[b].Key, es[removed].Key, es[i].Key)
			}
		}
	})
}

// TestHashIgnoresOrder checks that nodes which know the same endpoints in another
// order pick alike.
func TestHashIgnoresOrder(t *testing.T) {
	for _, n := range []int{1, 5, balance.Rendezvous, balance.Rendezvous + 1, 200} {
		for name, cfg := range variants(false) {
			t.Run(fmt.Sprintf("%d/%s", n, name), func(t *testing.T) {
				cfg.Policy = "hash"
				es := zoned(n)
				shuffled := slices.Clone(es)
				rng := rand.New(rand.NewPCG(3, uint64(n)))
				rng.Shuffle(n, func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
				a, b := newSet(t, cfg, es), newSet(t, cfg, shuffled)
				for h := range uint64(5000) {
					r := balance.Request{Hash: h, Now: 20 * time.Minute}
					if x, y := a.At(a.Pick(&r)).Key, b.At(b.Pick(&r)).Key; x != y {
						t.Fatalf("hash %d goes to %s and to %s", h, x, y)
					}
				}
			})
		}
	}
}

// TestBoundedLoadIsKept picks, ends and changes the set at random, with few
// hashes so that some are hot: after each pick, the endpoint is within its bound.
func TestBoundedLoadIsKept(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 50).Draw(t, "endpoints")
		percent := rapid.IntRange(101, 200).Draw(t, "percent")
		es := endpoints(n, func(i int, e *balance.Endpoint) {
			e.Zone = string(rune('a' + i%3))
			e.Weight = rapid.SampledFrom([]int{1, 1, 2, 5, 256}).Draw(t, "weight")
			e.Load = new(balance.Load)
		})
		cfg := balance.Config{Policy: "hash", BoundedLoadPercent: percent, SlowStart: time.Second}
		cfg.ZoneAware, cfg.Zone, cfg.ZoneShare = rapid.Bool().Draw(t, "zones"), "a", 0.5
		var flying []*balance.Load
		for range rapid.IntRange(1, 6).Draw(t, "sets") {
			from := rapid.IntRange(0, n-1).Draw(t, "from")
			current := es[from:rapid.IntRange(from+1, n).Draw(t, "to")]
			s := newSet(t, cfg, current)
			for range rapid.IntRange(0, 100).Draw(t, "requests") {
				if len(flying) > 0 && rapid.IntRange(0, 2).Draw(t, "end") == 0 {
					k := rapid.IntRange(0, len(flying)-1).Draw(t, "which")
					flying[k].End(0, 0)
					flying = slices.Delete(flying, k, k+1)
				}
				i := s.Pick(&balance.Request{Hash: rapid.Uint64Range(0, 2).Draw(t, "hash")})
				s.At(i).Load.Begin()
				flying = append(flying, s.At(i).Load)
				checkBound(t, current, i, percent)
			}
		}
	})
}

// checkBound computes the bound of Mirrokni et al. in the plain way.
func checkBound(t *rapid.T, es []balance.Endpoint, i, percent int) {
	total, weight := int64(0), int64(0)
	for k := range es {
		total += es[k].Load.InFlight()
		weight += int64(es[k].Weight)
	}
	bound := (int64(percent)*total*int64(es[i].Weight) + 100*weight - 1) / (100 * weight)
	if got := es[i].Load.InFlight(); got > bound {
		t.Fatalf("endpoint %d of weight %d of %d has %d of %d requests, above %d", i, es[i].Weight, weight, got, total, bound)
	}
}

// TestBoundedLoadKeepsAffinity checks that the bound changes nothing for an
// endpoint with room, and that what it turns away goes to one place.
func TestBoundedLoadKeepsAffinity(t *testing.T) {
	for _, n := range []int{10, 100} {
		plain := newSet(t, balance.Config{Policy: "hash"}, endpoints(n, nil))
		bounded := newSet(t, balance.Config{Policy: "hash", BoundedLoadPercent: 125}, endpoints(n, nil))
		for i := range n {
			begin(bounded.At(i).Load, 10)
		}
		for h := range uint64(1000) {
			if a, b := plain.Pick(&balance.Request{Hash: h}), bounded.Pick(&balance.Request{Hash: h}); a != b {
				t.Fatalf("of %d endpoints, hash %d goes to %d, but to %d with a bound that is not reached", n, h, a, b)
			}
		}
		home := plain.Pick(&balance.Request{Hash: 1})
		begin(bounded.At(home).Load, 10)
		second := bounded.Pick(&balance.Request{Hash: 1})
		for range 5 {
			if i := bounded.Pick(&balance.Request{Hash: 1}); i != second || i == home {
				t.Fatalf("of %d endpoints, a full one's hash goes to %d, then to %d; it is at home at %d", n, second, i, home)
			}
		}
	}
}

// TestBoundedLoadGivesWay checks that a request is served when nobody that is
// left has room: by the one with the least for its weight.
func TestBoundedLoadGivesWay(t *testing.T) {
	s := newSet(t, balance.Config{Policy: "hash", BoundedLoadPercent: 101}, weights(1, 2, 1, 1))
	for range 50 {
		for i := range 3 {
			s.At(i).Load.Begin()
		}
	}
	for h := range uint64(100) {
		if i := s.Pick(&balance.Request{Hash: h}); i != 3 && i != 1 {
			t.Fatalf("picked %d, which has no room", i)
		}
		if i := s.Pick(&balance.Request{Hash: h, Tried: []int32{3}}); i != 1 {
			t.Fatalf("picked %d, expected the least loaded of those that are left", i)
		}
	}
}

// TestBoundedLoadForgets checks that requests of endpoints which are no longer
// in the set do not raise the bound, and count again when one comes back.
func TestBoundedLoadForgets(t *testing.T) {
	es := endpoints(3, func(_ int, e *balance.Endpoint) { e.Load = new(balance.Load) })
	cfg := balance.Config{Policy: "hash", BoundedLoadPercent: 150}
	es[2].Load.Begin() // before any set
	for _, c := range []struct {
		n    int
		want int64
	}{{3, 1}, {2, 0}, {3, 2}, {2, 0}} {
		newSet(t, cfg, es[:c.n])
		if got := balance.FamilyTotal(es[0].Load); got != c.want {
			t.Errorf("with %d endpoints, %d requests count, expected %d", c.n, got, c.want)
		}
		if c.n == 2 {
			es[2].Load.Begin()
		}
	}
	for range 3 {
		es[2].Load.End(0, 0)
	}
	if got := balance.FamilyTotal(es[0].Load); got != 0 {
		t.Errorf("%d requests count when none is in flight", got)
	}
}

// TestBoundedLoadOfMergedSets checks that endpoints of two sets count in a third.
func TestBoundedLoadOfMergedSets(t *testing.T) {
	es := endpoints(4, func(_ int, e *balance.Endpoint) { e.Load = new(balance.Load) })
	cfg := balance.Config{Policy: "hash", BoundedLoadPercent: 101}
	newSet(t, cfg, es[:2])
	newSet(t, cfg, es[2:])
	plain := newSet(t, balance.Config{Policy: "hash"}, es)
	cfg.BoundedLoadPercent = 150
	s := newSet(t, cfg, es)
	for i := range es {
		begin(es[i].Load, 10)
	}
	for h := range uint64(200) {
		if a, b := plain.Pick(&balance.Request{Hash: h}), s.Pick(&balance.Request{Hash: h}); a != b {
			t.Fatalf("hash %d goes to %d in the place of %d, which has room", h, b, a)
		}
	}
}
