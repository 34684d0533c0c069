package sharding_test

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/sharding"
)

// condition is how node n1 reacts to the leader.
type condition int

const (
	working condition = iota
	killed
	frozen
	storeClosed
	storeStuck // its probes time out, but the node is heard
	late       // by one lost packet
	reset      // its probes fail at once, but it accepts connections
)

// probeTimeout is that of a real store's probe.
const probeTimeout = 300 * time.Millisecond

// durableFleet has three nodes, each with a store and an instance of the durable group "lots" that has the node's name.
// The group also owns the ordinary keyspace "plain". Its leader runs in virtual time.
type durableFleet struct {
	*fsmtest.Cluster
	t           *testing.T
	stop        func()
	streamEnded chan struct{}

	mu    sync.Mutex
	first condition
	since time.Time
	// second is a node that shares the condition of n1.
	second string
	// script has the conditions of n1 at its next probes, and probed the one at its latest.
	script []condition
	probed condition
	// isQuiet is set if the leader hears nothing from the nodes but the responses to its probes.
	isQuiet bool
}

func inDurableFleet(t *testing.T, name string, test func(*testing.T, *durableFleet)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := &durableFleet{Cluster: fsmtest.New(), t: t, streamEnded: make(chan struct{}, 1)}
			f.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
			f.Template()
			nodes := []string{"n1", "n2", "n3"}
			for _, node := range nodes {
				f.Node(fsm.Node{Name: node, Incarnation: 1})
				f.Must(fsm.AttachStore{Node: node, Incarnation: 1, Store: "store-" + node, Process: 1})
			}
			f.Group("lots", &fsm.Service{RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}})
			f.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "plain", Owners: "lots", Shards: 3}})
			for _, node := range nodes {
				f.Run("lots", node, node, fsmtest.Address, fsm.Healthy)
			}

			f.lead()
			defer func() { f.stop() }()
			pass(time.Minute + time.Millisecond) // just after a round of probes
			f.want("at first", true, true)
			test(t, f)
		})
	})
}

// lead starts the jobs of a leader that remembers nothing.
func (f *durableFleet) lead() {
	c := sharding.NewCoordinator(f, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(f.t.Context())
	var jobs sync.WaitGroup
	jobs.Go(func() { _ = c.Run(ctx, fsmtest.Term) })
	jobs.Go(func() { _ = c.ReplaceLostLeaders(f, f)(ctx, fsmtest.Term) })
	f.stop = func() {
		cancel()
		jobs.Wait()
	}
}

// keep puts n1 into a condition, and lets time pass.
func (f *durableFleet) keep(c condition, d time.Duration) {
	f.mu.Lock()
	isNew := c != f.first
	if isNew {
		f.first, f.since = c, time.Now()
	}
	f.mu.Unlock()

	if isNew && c == killed {
		f.streamEnded <- struct{}{}
	}
	pass(d)
	synctest.Wait()
}

func (f *durableFleet) conditionOf(node string) (c condition, since time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if node != "n1" && node != f.second {
		return working, since
	}
	return f.first, f.since
}

func (f *durableFleet) conditionAtProbe(node string) condition {
	c, _ := f.conditionOf(node)
	if node != "n1" {
		return c
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.script) > 0 {
		c, f.script = f.script[0], f.script[1:]
	}
	f.probed = c
	return c
}

func (f *durableFleet) Probe(ctx context.Context, node string) (serves, isClosed bool) {
	c := f.conditionAtProbe(node)
	switch c {
	case frozen, storeStuck:
		async.Sleep(ctx, probeTimeout)
	case late:
		return async.Sleep(ctx, 210*time.Millisecond), false
	}
	return c == working, c == storeClosed
}

func (f *durableFleet) StreamEnded() <-chan struct{} { return f.streamEnded }

func (*durableFleet) IsChecked(context.Context, string) bool { return true }
func (*durableFleet) Disconnected(string) bool               { return false }

func (f *durableFleet) RefusesConnections(_ context.Context, node string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.probed == killed && (node == "n1" || node == f.second)
}

func (f *durableFleet) HeardWithin(node string, d time.Duration) bool {
	c, since := f.conditionOf(node)

	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.isQuiet && ((c != killed && c != frozen) || time.Since(since) < d)
}

// owned counts the shards of a keyspace that an instance owns.
func (f *durableFleet) owned(keyspace, id string) (count int) {
	for _, shard := range f.State().ShardsOf(keyspace) {
		if shard.Owner == id {
			count++
		}
	}
	return count
}

func (f *durableFleet) firstLeads() bool {
	for _, row := range f.State().ReplicasOf("lots-data") {
		if f.State().NodeWith(row.Leader) == "n1" {
			return true
		}
	}
	return false
}

// want checks whether n1 leads stored shards, and whether its instance owns durable keys.
func (f *durableFleet) want(when string, leads, owns bool) {
	f.t.Helper()
	if got := f.firstLeads(); got != leads {
		f.t.Errorf("%s: n1 leads stored shards: %t", when, got)
	}
	f.wantOwner(when, owns)
}

func (f *durableFleet) wantOwner(when string, owns bool) {
	f.t.Helper()
	if got := f.owned("lots", "n1"); (got > 0) != owns {
		f.t.Errorf("%s: n1's instance owns %d shards", when, got)
	}
}

func TestOnlyFencedShardsFailOverEarly(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, tt := range map[string]struct {
		is          condition
		lasts       time.Duration
		leads, owns bool
	}{
		"killed":              {killed, time.Millisecond, false, false},
		"frozen for a moment": {frozen, 690 * time.Millisecond, true, true},
		"frozen":              {frozen, 800 * time.Millisecond, false, true},
		"frozen for longer":   {frozen, 1490 * time.Millisecond, false, true},
		"frozen for too long": {frozen, 1600 * time.Millisecond, false, false},
		"its probes are lost": {storeStuck, 1800 * time.Millisecond, true, true},
		"its store is closed": {storeClosed, time.Minute, false, true},
		"its store is stuck":  {storeStuck, time.Minute, false, true},
		"it is late":          {late, time.Minute, true, true},
	} {
		inDurableFleet(t, name, func(t *testing.T, f *durableFleet) {
			f.keep(tt.is, tt.lasts)
			f.want(name, tt.leads, tt.owns)

			plain := f.State().ShardsOf("plain")
			if i, _ := f.State().Instances.Get("n1"); !i.Serves() || f.owned("plain", "n1") != 1 || plain[0].Next+plain[1].Next+plain[2].Next != "" {
				t.Errorf("the instance is %s, and the ordinary shards are %+v", i.State, plain)
			}
		})
	}
}

func TestOnlyTwoRefusalsInARowMoveKeys(t *testing.T) {
	for name, tt := range map[string]struct {
		script []condition
		owns   bool
	}{
		"one":          {[]condition{killed}, true},
		"two apart":    {[]condition{killed, reset, killed}, true},
		"two in a row": {[]condition{killed, killed}, false},
	} {
		inDurableFleet(t, name, func(_ *testing.T, f *durableFleet) {
			f.mu.Lock()
			f.script = tt.script
			f.mu.Unlock()

			f.keep(working, time.Second)
			f.wantOwner(name, tt.owns)
		})
	}
}

// Nothing else may come from a node for a while, so one missed probe says little.
func TestSilenceIsCountedInProbes(t *testing.T) {
	for missed, owns := range map[int]bool{4: true, 5: false} {
		inDurableFleet(t, strconv.Itoa(missed), func(_ *testing.T, f *durableFleet) {
			f.mu.Lock()
			f.script, f.isQuiet = slices.Repeat([]condition{reset}, missed), true
			f.mu.Unlock()

			f.keep(working, 2*time.Second)
			f.wantOwner("after the missed probes", owns)
		})
	}
}

func TestDurableKeysReturnLaterAfterEachOutage(t *testing.T) {
	tier.Require(t, tier.CI)
	inDurableFleet(t, "", func(_ *testing.T, f *durableFleet) {
		outage := func(hold time.Duration) {
			f.keep(killed, time.Second)
			f.keep(working, time.Second)
			f.stop()
			f.lead()
			f.keep(working, hold-2*time.Second)
			f.wantOwner("before "+hold.String(), false)
			f.keep(working, 2*time.Second)
			f.wantOwner("after "+hold.String(), true)
		}

		for _, seconds := range []time.Duration{30, 60, 120, 240, 240} {
			outage(seconds * time.Second)
		}
		pass(time.Hour)
		outage(30 * time.Second)
	})
}

func TestANewLeaderGivesNoKeysToASilentOwner(t *testing.T) {
	inDurableFleet(t, "", func(t *testing.T, f *durableFleet) {
		f.keep(frozen, 3*time.Second)
		f.stop()
		f.lead()
		f.keep(frozen, time.Minute)

		f.wantOwner("under the next leader", false)
		if i, _ := f.State().Instances.Get("n1"); !i.Outage.IsOngoing() || i.Outage.Count != 1 {
			t.Errorf("the outage is %+v", i.Outage)
		}
	})
}

// The leader's own probes pass throughout.
func TestABlockedNodeLosesItsLeadsAndKeys(t *testing.T) {
	inDurableFleet(t, "", func(t *testing.T, f *durableFleet) {
		isPlannedToLead := func() bool {
			return slices.ContainsFunc(f.State().ReplicasOf("lots-data"), func(row fsm.Replicas) bool { return row.Target[0] == "n1" })
		}

		blocked := []fsm.NodeCondition{{Type: fsm.ConditionPeerPortBlocked}}
		f.Must(fsm.RecordConditions{Node: "n1", Incarnation: 1, Conditions: blocked, Term: fsmtest.Term})
		for _, wait := range []time.Duration{2 * time.Second, 40 * time.Second} {
			f.keep(working, wait)
			f.wantOwner("while it is blocked", false)
			if isPlannedToLead() {
				t.Errorf("after %s, n1 is planned to lead", wait)
			}
		}

		f.Must(fsm.RecordConditions{Node: "n1", Incarnation: 1, Term: fsmtest.Term})
		f.keep(working, 40*time.Second)
		f.wantOwner("afterwards", true)
		if !isPlannedToLead() {
			t.Error("n1 is not planned to lead again")
		}
	})
}

func (f *durableFleet) crash(id string) {
	f.Must(fsm.ReportInstances{Node: id, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: id, State: fsm.Failed}}})
}

func TestAnOwnerWithoutAnAlternativeKeepsItsKeys(t *testing.T) {
	inDurableFleet(t, "during the outage", func(_ *testing.T, f *durableFleet) {
		f.crash("n2")
		f.crash("n3")
		f.keep(killed, time.Minute)
		f.wantOwner("alone", true)
	})
	inDurableFleet(t, "after it", func(_ *testing.T, f *durableFleet) {
		f.keep(killed, time.Second)
		f.keep(working, time.Second)
		f.crash("n2")
		f.crash("n3")
		f.keep(working, time.Millisecond)
		f.wantOwner("alone", true)
	})
}

func TestKeysStayWhereTheyAreIfAllOwnersHadOutages(t *testing.T) {
	inDurableFleet(t, "", func(_ *testing.T, f *durableFleet) {
		f.keep(killed, time.Second)
		others := []string{"n2", "n3"}
		f.Must(fsm.RecordOutages{Term: fsmtest.Term, Begin: others, End: others})
		f.keep(working, 20*time.Second)
		f.wantOwner("while all are on hold", false)
	})
}

func TestALeaderThatHearsNobodyDoubtsItself(t *testing.T) {
	inDurableFleet(t, "", func(_ *testing.T, f *durableFleet) {
		f.mu.Lock()
		f.second = "n2"
		f.mu.Unlock()

		f.keep(frozen, time.Second)
		f.want("after a second", true, true)
		f.keep(frozen, time.Minute)
		f.want("after a minute", false, true)
	})
}

func TestAnUpgradeInPlaceIsNoOutage(t *testing.T) {
	inDurableFleet(t, "", func(_ *testing.T, f *durableFleet) {
		f.Must(fsm.NodeStopping{Node: "n1", Incarnation: 1, Serving: true, Grace: fsm.Duration(time.Minute)})
		f.keep(frozen, 59*time.Second)
		f.wantOwner("within the grace", true)
		f.keep(frozen, 2*time.Second)
		f.wantOwner("after it", false)
	})
}

func TestTheKeysOfACrashedOwnerSkipTheDebounce(t *testing.T) {
	inDurableFleet(t, "", func(t *testing.T, f *durableFleet) {
		f.Node(fsm.Node{Name: "n4", Incarnation: 1}) // a debounce is under way
		pass(time.Millisecond)
		f.crash("n1")
		f.keep(working, time.Millisecond)
		if got := f.owned("lots", "n2") + f.owned("lots", "n3"); got != 256 {
			t.Errorf("the others own %d shards", got)
		}
	})
}

func TestTheKeysOfADrainingOwnerSkipTheDebounce(t *testing.T) {
	inDurableFleet(t, "", func(t *testing.T, f *durableFleet) {
		f.Must(fsm.StopInstances{Instances: []string{"n1"}})
		f.keep(working, 210*time.Millisecond) // the release timeout, and a little
		if got := f.owned("lots", "n2") + f.owned("lots", "n3"); got != 256 {
			t.Errorf("the others own %d shards", got)
		}
	})
}

func TestAPlannedMoveOfDurableKeysEndsOnTime(t *testing.T) {
	for _, disturbedAfter := range []time.Duration{time.Millisecond, 90 * time.Millisecond, 190 * time.Millisecond} {
		inDurableFleet(t, disturbedAfter.String(), func(t *testing.T, f *durableFleet) {
			f.Run("lots", "new", "n2", fsmtest.Address, fsm.Healthy)
			isMoving := func(s fsm.Shard) bool { return s.Next != "" }
			for n := 0; n < 1000 && !slices.ContainsFunc(f.State().ShardsOf("lots"), isMoving); n++ {
				f.keep(working, time.Millisecond)
			}
			pass(disturbedAfter)
			f.Node(fsm.Node{Name: "n4", Incarnation: 1})
			f.keep(working, 195*time.Millisecond-disturbedAfter)
			early := f.owned("lots", "new")

			f.keep(working, 15*time.Millisecond)
			if got := f.owned("lots", "new"); early != 0 || got != 64 {
				t.Errorf("the new owner has %d shards before the release timeout, and %d after it", early, got)
			}
		})
	}
}
