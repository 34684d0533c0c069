package sharding_test

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// shardWait is the default of a route.
const shardWait = 40 * time.Second

// A program says whether an instance passes its traffic check. age is the time since its start, and loaded the time since it
// began to own shards, or -1 without any.
type program func(age, loaded time.Duration) bool

func always(_, _ time.Duration) bool { return true }
func never(_, _ time.Duration) bool  { return false }

func warmsUpFor(d time.Duration) program {
	return func(age, _ time.Duration) bool { return age >= d }
}

func needsShardsFor(d time.Duration) program {
	return func(_, loaded time.Duration) bool { return loaded >= d }
}

// routedFleet is a fleet whose group routes by shard and has a traffic check. Its clock moves in steps of a second.
type routedFleet struct {
	*fleet
	now      time.Time
	programs map[string]program
	ids      []string
	began    map[string]time.Time // to own shards
	// unserved is since when each shard's owner cannot serve, and longestOutage the longest such time.
	unserved      map[int]time.Time
	longestOutage time.Duration
	moves         int
}

func newRoutedFleet(t interface{ Fatalf(string, ...any) }, k fsm.Keyspace) *routedFleet {
	f := &routedFleet{fleet: newFleet(t, k), programs: map[string]program{}, began: map[string]time.Time{}, unserved: map[int]time.Time{}}
	f.now = f.State().Time()
	f.Clock = func() time.Time { return f.now }

	route := &fsm.Service{RouteByShard: &fsm.ShardRoute{Keyspace: "orders", Key: "path:1"}}
	f.Must(fsm.PutTemplate{Template: fsm.Template{Name: "checked", Driver: "process", Command: fsm.SampleCommand, TrafficCheck: &fsm.HealthCheck{Type: fsm.CheckTCP}}})
	f.Must(fsm.PutGroup{Group: fsm.Group{Name: "workers", Template: "checked", MaxSize: 100, Service: route}})
	return f
}

func (f *routedFleet) start(id string, p program) {
	f.Run("workers", id, "n1", "10.0.0.1:80", fsm.Healthy)
	f.ids = append(f.ids, id)
	f.programs[id] = p
}

// run lets time pass, and forgets the outages and moves before it.
func (f *routedFleet) run(d time.Duration) {
	f.longestOutage, f.moves = 0, 0
	for range d / time.Second {
		f.now = f.now.Add(time.Second)
		f.check()
		f.Must(fsm.ForgetInstances{}) // moves the state's time
		f.moves += f.settle()

		for n, shard := range f.State().ShardsOf("orders") {
			if i, _ := f.State().Instances.Get(shard.Owner); i.CanServe() {
				delete(f.unserved, n)
				continue
			}
			if f.unserved[n].IsZero() {
				f.unserved[n] = f.now
			}
			f.longestOutage = max(f.longestOutage, f.now.Add(time.Second).Sub(f.unserved[n]))
		}
	}
}

func (f *routedFleet) check() {
	counts := f.counts()
	for _, id := range f.ids {
		loaded := time.Duration(-1)
		if counts[id] == 0 {
			delete(f.began, id)
		} else {
			if f.began[id].IsZero() {
				f.began[id] = f.now
			}
			loaded = f.now.Sub(f.began[id])
		}

		i, _ := f.State().Instances.Get(id)
		result := fsm.CheckFailing
		if f.programs[id](f.now.Sub(i.LaunchedAt), loaded) {
			result = fsm.CheckPassing
		}
		if i.State == fsm.Running && result != i.Traffic {
			f.ReportTraffic(id, result)
		}
	}
}

func TestAScaleOutWaitsForTheTrafficCheck(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, tt := range map[string]struct {
		first, added program
		after        time.Duration
		wantShards   int
		mostOutage   time.Duration
		mostMoves    int
	}{
		"a warm-up":             {warmsUpFor(time.Minute), warmsUpFor(time.Minute), 62 * time.Second, 8, 0, 8},
		"it never passes":       {always, never, 119 * time.Second, 0, 0, 0},
		"its first trial":       {always, never, 5 * time.Minute, 0, 30 * time.Second, 2},
		"its trials get rarer":  {always, never, 3 * time.Hour, 0, 30 * time.Second, 2 * 5},
		"it needs a shard":      {needsShardsFor(2 * time.Second), needsShardsFor(2 * time.Second), 20 * time.Second, 8, 3 * time.Second, 8},
		"it needs a shard long": {needsShardsFor(25 * time.Second), needsShardsFor(25 * time.Second), 2 * time.Minute, 8, 26 * time.Second, 8},
	} {
		t.Run(name, func(t *testing.T) {
			f := newRoutedFleet(t, fsm.Keyspace{Shards: 16})
			f.start("i1", tt.first)
			f.run(2 * time.Minute)
			f.start("i2", tt.added)
			f.run(tt.after)

			if got := f.counts()["i2"]; got != tt.wantShards || f.longestOutage > tt.mostOutage || f.moves > tt.mostMoves {
				t.Errorf("it has %d shards after %d moves, and a shard was not served for %s", got, f.moves, f.longestOutage)
			}
		})
	}
}

func TestShardsLeaveAnOwnerThatCannotServe(t *testing.T) {
	for _, placement := range []string{fsm.Balanced, fsm.Ring} {
		f := newRoutedFleet(t, fsm.Keyspace{Shards: 16, Placement: placement})
		f.start("i1", always)
		f.start("i2", always)
		f.run(time.Minute)
		f.Must(fsm.PinShard{Keyspace: "orders", Shard: 0, Instance: "i2"})
		f.run(time.Minute)

		f.programs["i2"] = never
		f.run(shardWait)
		if f.moves != 0 {
			t.Errorf("%s: %d shards moved while their requests could wait", placement, f.moves)
		}
		f.run(time.Second)
		if f.counts()["i2"] != 1 || f.State().ShardsOf("orders")[0].Owner != "i2" {
			t.Errorf("%s: the owners have %v; only the pinned shard should stay", placement, f.counts())
		}
	}
}

func TestASuccessorMayFailItsCheckWhileItLoads(t *testing.T) {
	f := newRoutedFleet(t, fsm.Keyspace{Shards: 16})
	f.start("i1", always)
	f.run(time.Minute)
	f.start("i2", always)
	f.check()
	f.plan()
	f.Must(fsm.ReleaseShards{Keyspace: "orders", Shards: []fsm.ReleasedShard{{Shard: 15, Epoch: f.State().ShardsOf("orders")[15].Epoch}}})

	f.ReportTraffic("i2", fsm.CheckFailing)
	if n := f.plan(); n != 0 || f.counts()["i2"] != 1 {
		t.Errorf("%d moves were changed; the owners have %v", n, f.counts())
	}
}

func TestAFrozenKeyspaceIgnoresTrafficChecks(t *testing.T) {
	f := newRoutedFleet(t, fsm.Keyspace{Shards: 16, Frozen: true})
	f.start("i1", always)
	f.start("i2", always)
	f.run(time.Second)
	f.programs["i2"] = never
	f.start("i3", never)

	if f.run(10 * time.Minute); f.moves != 0 {
		t.Errorf("%d shards moved", f.moves)
	}
}

func TestALeaderKeepsTheLeadBesideFailingStandbys(t *testing.T) {
	f := newRoutedFleet(t, fsm.Keyspace{Shards: 1})
	for _, id := range []string{"i1", "i2", "i3"} {
		f.start(id, needsShardsFor(time.Second))
	}
	f.run(5 * time.Second)

	if f.run(30 * time.Minute); f.moves != 0 {
		t.Errorf("the lead changed %d times", f.moves)
	}
	f.Drain("i1", "")
	if f.run(time.Minute); f.moves != 1 || len(f.unserved) > 0 {
		t.Errorf("after the leader's drain and %d moves, the owners have %v", f.moves, f.counts())
	}
}

// An idle instance passes, so each rescue finds another one to take the shard, and makes it fail in turn.
func TestALoadLongerThanTheWaitEnds(t *testing.T) {
	f := newRoutedFleet(t, fsm.Keyspace{Shards: 1})
	loadsSlowly := func(_, loaded time.Duration) bool { return loaded < 0 || loaded >= 100*time.Second }
	f.start("i1", loadsSlowly)
	f.start("i2", loadsSlowly)

	if f.run(10 * time.Minute); f.moves != 3 || len(f.unserved) > 0 {
		t.Errorf("after %d moves, the shard is not served since %v", f.moves, f.unserved)
	}
}

// Whatever the checks did before, the shards come to rest in equal parts on the instances that pass.
func TestShardsEndOnInstancesThatPass(t *testing.T) {
	tier.Require(t, tier.CI)
	rapid.Check(t, func(t *rapid.T) {
		f := newRoutedFleet(t, fsm.Keyspace{Shards: 6})
		f.start("i0", always)
		for n := range rapid.IntRange(1, 3).Draw(t, "instances") {
			f.start(fmt.Sprint("i", n+1), never)
		}

		passes := map[string]bool{"i0": true}
		for range rapid.IntRange(1, 4).Draw(t, "changes") {
			id := rapid.SampledFrom(f.ids[1:]).Draw(t, "instance")
			passes[id] = !passes[id]
			f.programs[id] = map[bool]program{true: always, false: never}[passes[id]]
			f.run(time.Duration(rapid.IntRange(1, 60).Draw(t, "seconds")) * time.Second)
		}

		isAtRest := false
		for range 8*shardWait/time.Second + 60 {
			f.run(time.Second)
			if isAtRest = len(f.unserved) == 0; isAtRest {
				break
			}
		}

		passing := 0
		for _, id := range f.ids {
			if passes[id] {
				passing++
			}
		}
		for _, id := range f.ids {
			if has := f.counts()[id]; !isAtRest || (passes[id] && has < 6/passing) {
				t.Fatalf("the owners have %v; these pass: %v", f.counts(), passes)
			}
		}
	})
}
