package slow_test

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/internal/slow"
	"github.com/pacelinehq/paceline/sharding"
)

// fleet is the sticky group "web", which owns the keyspace "rooms". Its instances are i0, i1 and so on.
type fleet struct {
	*fsmtest.Cluster
	now          time.Time
	started      int
	requestsWait bool
}

func newFleet(level, instances int) *fleet {
	f := &fleet{Cluster: fsmtest.New(), now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)}
	f.Clock = func() time.Time { return f.now }
	f.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level})
	f.Node(fsm.Node{Name: "n1"})
	f.Group("web", &fsm.Service{Stickiness: fsm.Stickiness{Strategy: fsm.StickyTable}})
	f.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "rooms", Owners: "web", Shards: 32}})
	for range instances {
		f.start()
	}
	return f
}

func (f *fleet) start() {
	f.Run("web", fmt.Sprint("i", f.started), "n1", fsmtest.Address, fsm.Healthy)
	f.started++
}

// overload records an evaluation that has found the group overloaded, and tries more instances.
func (f *fleet) overload() { f.evaluate(fsm.OverloadTrial) }

func (f *fleet) evaluate(state fsm.OverloadState) {
	e := fsm.Evaluation{At: f.now, Rules: fsm.CurrentRules}
	e.Overload = fsm.Overload{State: state, Since: f.now.Unix(), LastAt: f.now.Unix()}
	round := fsm.RecordRound{Term: fsmtest.Term, Revision: f.State().Revision()}
	round.Add("web", &e, "")
	f.Must(round)
}

// decide carries out one decision, and returns its command.
func (f *fleet) decide(slowIDs ...string) fsm.AvoidInstances {
	c, isNeeded := slow.Decide(slow.Facts{State: f.State(), Now: f.now, Group: "web", Slow: slowIDs, RequestsWait: f.requestsWait})
	if isNeeded {
		c.Term = fsmtest.Term
		f.Must(c)
	}
	return c
}

func TestDecide(t *testing.T) {
	const tooFew, overloaded = "too few other instances are left", "the group is overloaded"
	marked := func(then func(*fleet)) func(*fleet) {
		return func(f *fleet) {
			f.decide("i0")
			then(f)
		}
	}
	wait := func(d time.Duration) func(*fleet) { return func(f *fleet) { f.now = f.now.Add(d) } }
	nothing := func(*fleet) {}
	queue := func(f *fleet) { f.requestsWait = true }
	observed := func(f *fleet) { f.evaluate(fsm.OverloadObserved) }

	for name, c := range map[string]struct {
		instances        int
		story            func(*fleet)
		slow, begin, end string
		cause            string
	}{
		"one of three":                {3, nothing, "i0", "i0", "", ""},
		"one of two":                  {2, nothing, "i0", "", "", ""},
		"the slowest third":           {8, nothing, "i5 i2 i1", "i5 i2", "", ""},
		"one that is gone":            {3, nothing, "i9 i1", "i1", "", ""},
		"beside an unhealthy one":     {3, func(f *fleet) { f.Report("i1", "", fsm.Unhealthy) }, "i0", "", "", ""},
		"with its own queue":          {3, queue, "i0", "i0", "", ""},
		"with its own overload":       {3, observed, "i0", "i0", "", ""},
		"during a trial":              {3, (*fleet).overload, "i0", "", "", ""},
		"after an overload":           {3, func(f *fleet) { f.overload(); wait(61 * time.Second)(f) }, "i0", "i0", "", ""},
		"no write while it lasts":     {6, marked(nothing), "i0", "", "", ""},
		"it lasts without a finding":  {3, marked(nothing), "", "", "", ""},
		"no write when it expires":    {3, marked(wait(fsm.AvoidFor)), "", "", "", ""},
		"none while another is tried": {3, marked(wait(fsm.AvoidFor)), "i0 i1", "", "", ""},
		"again after it was tried":    {3, marked(wait(fsm.AvoidFor + fsm.TryFor)), "i0", "i0", "", ""},
		"another queue ends it":       {3, marked(queue), "", "", "i0", overloaded},
		"another overload ends it":    {3, marked(observed), "", "", "i0", overloaded},
		"a trial ends it":             {3, marked((*fleet).overload), "i0", "", "i0", overloaded},
		"a loss ends it":              {3, marked(func(f *fleet) { f.Report("i1", fsm.Failed, "") }), "i0", "", "i0", tooFew},
		"an outage ends it": {3, marked(func(f *fleet) {
			f.Must(fsm.RecordOutages{Term: fsmtest.Term, Begin: []string{"i1"}})
		}), "i0", "", "i0", tooFew},
	} {
		f := newFleet(fsm.NewestLevel, c.instances)
		c.story(f)

		got := f.decide(strings.Fields(c.slow)...)
		if strings.Join(got.Begin, " ") != c.begin || strings.Join(got.End, " ") != c.end || got.Cause != c.cause {
			t.Errorf("%s: got %+v, want to begin %q and to end %q: %s", name, got, c.begin, c.end, c.cause)
		}
	}
}

func TestNodes(t *testing.T) {
	for name, c := range map[string]struct {
		nodes int
		marks string // NODE GROUP MINUTE, separated by commas
		want  map[string]int
	}{
		"two groups":          {3, "n1 a 3, n1 b 2, n1 c 1", map[string]int{"n1": 2}},
		"one group":           {3, "n1 a 3, n1 a 2", nil},
		"on two nodes":        {3, "n1 a 3, n2 b 2", nil},
		"one of two nodes":    {2, "n1 a 3, n1 b 2", nil},
		"the latest third":    {5, "n1 a 9, n1 b 1, n2 a 3, n2 b 2", map[string]int{"n2": 2}},
		"two of six":          {6, "n1 a 9, n1 b 1, n2 a 3, n2 b 2", map[string]int{"n1": 1, "n2": 2}},
		"a node that is gone": {3, "n7 a 9, n7 b 9, n2 a 3, n2 b 2", map[string]int{"n2": 2}},
	} {
		f := newFleet(fsm.NewestLevel, 0)
		for n := 2; n <= c.nodes; n++ {
			f.Node(fsm.Node{Name: fmt.Sprint("n", n)})
		}

		var marked []*fsm.Instance
		for mark := range strings.SplitSeq(c.marks, ", ") {
			words := strings.Fields(mark)
			until := f.now.Add(time.Duration(words[2][0]-'0') * time.Minute)
			marked = append(marked, &fsm.Instance{Node: words[0], Group: words[1], AvoidedUntil: until})
		}

		got := slow.Nodes(f.State(), marked)
		if !maps.EqualFunc(got, c.want, func(at time.Time, minute int) bool { return at.Minute() == minute }) {
			t.Errorf("%s: got %v, want the minutes %v", name, got, c.want)
		}
	}
}

// healthy returns the IDs of the instances that get traffic, and those among them that are marked now.
func (f *fleet) healthy() (ids, avoided []string) {
	for id, i := range f.State().InstancesOf("web") {
		if i.GetsTraffic() {
			ids = append(ids, id)
		}
		if i.IsAvoided(f.now) {
			avoided = append(avoided, id)
		}
	}
	return ids, avoided
}

// route returns the instances of the first n sessions.
func (f *fleet) route(n int) (ids []string) {
	keys := make([]byte, 16*n)
	for k := range n {
		binary.BigEndian.PutUint32(keys[16*k:], uint32(k))
	}
	for _, a := range f.Must(fsm.OnSessions(affinity.AssignSessions{Group: "web", Keys: keys})).Value.([]affinity.Assignment) {
		ids = append(ids, a.Instance)
	}
	return ids
}

// placeShards plans and releases until nothing moves, and returns each shard's owner.
func (f *fleet) placeShards(t *testing.T) (owners []string) {
	for range 4 {
		k, _ := f.State().Keyspaces.Get("rooms")
		plans, _ := sharding.Plan(f.State(), k, f.now, time.Time{})
		if len(plans) == 0 {
			for _, shard := range f.State().ShardsOf("rooms") {
				owners = append(owners, shard.Owner)
			}
			return owners
		}

		f.Must(fsm.PlanShards{Term: fsmtest.Term, Keyspace: "rooms", Generation: k.Generation, Plans: plans})
		for n, shard := range f.State().ShardsOf("rooms") {
			if shard.Next != "" {
				f.Must(fsm.ReleaseShards{Keyspace: "rooms", Shards: []fsm.ReleasedShard{{Shard: n, Epoch: shard.Epoch}}})
			}
		}
	}
	t.Fatal("the shards do not settle")
	return nil
}

// Instances come, go and become slow at random, and the group is overloaded now and then.
func TestTheLimitsHoldWhateverHappens(t *testing.T) {
	const step = 10 * time.Second
	avoidedSteps := 0
	for seed := range uint64(20) {
		r, f := rand.New(rand.NewPCG(seed, 140)), newFleet(fsm.NewestLevel, 6)
		sessions, shards := f.route(6), f.placeShards(t)
		var slowIDs []string
		triedAt, avoidedAt := map[string]time.Time{}, map[string]time.Time{}

		for n := range 150 {
			fail := func(format string, args ...any) {
				t.Fatalf("seed %d, step %d: %s", seed, n, fmt.Sprintf(format, args...))
			}
			f.now = f.now.Add(step)
			ids, _ := f.healthy()
			isOverloaded, hasResized := false, false
			switch draw := r.IntN(60); {
			case draw < 2:
				f.start()
				hasResized = true
			case draw < 4 && len(ids) > 1:
				f.Report(ids[r.IntN(len(ids))], fsm.Failed, "")
				hasResized = true
			case draw < 8:
				slowIDs = slices.DeleteFunc(ids, func(string) bool { return r.IntN(2) == 0 })
			case draw < 9:
				f.overload()
				isOverloaded = true
			}
			if ids, _ := f.healthy(); 3*len(f.State().Avoidances("web")) > len(ids) {
				fail("%v count among %v before the leader has acted", f.State().Avoidances("web"), ids)
			}

			for _, id := range f.decide(slowIDs...).Begin {
				if f.now.Sub(avoidedAt[id]) <= fsm.TryFor {
					fail("%s was tried only since %s", id, avoidedAt[id])
				}
			}
			ids, avoided := f.healthy()
			if 3*len(avoided) > len(ids) || (isOverloaded && len(avoided) > 0) {
				fail("%v of %v are avoided; overloaded: %t", avoided, ids, isOverloaded)
			}
			for _, id := range ids {
				if slices.Contains(avoided, id) {
					avoidedAt[id] = f.now
					avoidedSteps++
				} else {
					triedAt[id] = f.now
				}
				if !triedAt[id].IsZero() && f.now.Sub(triedAt[id]) > 5*time.Minute {
					fail("%s has been avoided since %s", id, triedAt[id])
				}
			}

			before := append(sessions, "")
			sessions = f.route(len(before))
			for k, id := range sessions {
				if id != before[k] && (slices.Contains(ids, before[k]) || slices.Contains(avoided, id)) {
					fail("session %d went from %q to %s, while %v are avoided", k, before[k], id, avoided)
				}
			}

			before, shards = shards, f.placeShards(t)
			hasAnyExpired := slices.ContainsFunc(ids, func(id string) bool { return avoidedAt[id].Equal(f.now.Add(-step)) })
			for k, id := range shards {
				concernsAvoided := slices.Contains(avoided, before[k]) || slices.Contains(avoided, id)
				if id != before[k] && (concernsAvoided || (!hasResized && !hasAnyExpired)) {
					fail("shard %d went from %s to %s, while %v are avoided", k, before[k], id, avoided)
				}
			}
		}
	}
	if avoidedSteps < 1000 {
		t.Errorf("instances were avoided in only %d steps", avoidedSteps)
	}
}
