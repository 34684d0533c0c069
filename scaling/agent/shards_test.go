package agent_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// withOwner runs a test with the instance i1, which ends only by KILL and owns the only shard of "rooms".
// The release timeout is a minute.
func withOwner(t *testing.T, rule *fsm.Stop, test func(w *world, specs <-chan driver.StopSpec)) {
	inBubble(t, func(t *fsm.Template) { t.Stop, t.HealthCheck = rule, nil }, func(w *world) {
		w.stop()
		w.driver = fake.New("fake", fake.Hooks{IgnoresStop: func(string) bool { return true }})
		recorder := stopRecorder{w.driver, make(chan driver.StopSpec, 8)}
		w.drivers = []driver.Driver{recorder}
		w.start()

		w.launchAndWait("i1", "i2")
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "rooms", Owners: "web", Shards: 1, ReleaseTimeout: fsm.Duration(time.Minute)}})
		w.planShard("i1")
		test(w, recorder.specs)
	})
}

func (w *world) planShard(to string) {
	plan := fsm.ShardPlan{Epoch: w.State().ShardsOf("rooms")[0].Epoch, To: to}
	w.Must(fsm.PlanShards{Term: fsmtest.Term, Keyspace: "rooms", Plans: []fsm.ShardPlan{plan}})
}

func (w *world) releaseShard() {
	shard := fsm.ReleasedShard{Epoch: w.State().ShardsOf("rooms")[0].Epoch}
	w.Must(fsm.ReleaseShards{Keyspace: "rooms", Shards: []fsm.ReleasedShard{shard}})
}

func TestAnOwnerIsKilledOnlyAfterItsRelease(t *testing.T) {
	const s = time.Second
	cutOff := func(w *world) { w.set(func(c *cluster) { c.cut = fsm.Errorf(fsm.Unavailable, "", "", "no leader") }) }
	restart := func(w *world) {
		w.stop()
		w.epoch++
		w.register()
		w.start()
	}

	for name, c := range map[string]struct {
		rule *fsm.Stop
		// stopped is the instance that is stopped, and after20s what happens 20 s later.
		stopped  string
		before   func(*world)
		after20s func(*world)
		killedAt time.Duration
	}{
		"it releases":               {stopped: "i1", after20s: (*world).releaseShard, killedAt: 30 * s},
		"it never releases":         {stopped: "i1", killedAt: 70 * s},
		"the leader is lost":        {stopped: "i1", after20s: cutOff, killedAt: 70 * s},
		"its agent restarts":        {stopped: "i1", after20s: restart, killedAt: 90 * s},
		"its signal is KILL":        {stopped: "i1", rule: &fsm.Stop{Signal: "KILL"}, after20s: (*world).releaseShard, killedAt: 20 * s},
		"KILL, and no release":      {stopped: "i1", rule: &fsm.Stop{Signal: "KILL"}, killedAt: 60 * s},
		"it is about to get one":    {stopped: "i2", before: func(w *world) { w.planShard("i2") }, after20s: (*world).releaseShard, killedAt: 70 * s},
		"another instance has them": {stopped: "i2", killedAt: 10 * s},
	} {
		t.Run(name, func(t *testing.T) {
			withOwner(t, c.rule, func(w *world, _ <-chan driver.StopSpec) {
				if c.before != nil {
					c.before(w)
				}
				w.Must(fsm.StopInstances{Instances: []string{c.stopped}})

				var lived time.Duration
				for ; w.runs(c.stopped) && lived < time.Hour; lived += s {
					if lived == 20*s && c.after20s != nil {
						c.after20s(w)
					}
					w.pass(s)
				}
				if lived < c.killedAt || lived > c.killedAt+s {
					w.t.Errorf("killed after %s, want %s", lived, c.killedAt)
				}

				w.set(func(c *cluster) { c.cut = nil })
				w.pass(10 * s)
				w.want(w.t, c.stopped, fsm.Stopped, fsm.Unknown)
			})
		})
	}
}

func TestAnOwnerGetsItsSignalLikeAnyInstance(t *testing.T) {
	withOwner(t, nil, func(w *world, specs <-chan driver.StopSpec) {
		w.Must(fsm.StopInstances{Instances: []string{"i1"}})
		synctest.Wait()
		if len(specs) != 1 {
			w.t.Fatalf("%d signals at once, want 1", len(specs))
		}

		got := <-specs
		if got.Signal != "TERM" || got.HeadStart != 5*time.Second {
			w.t.Errorf("got %+v, want TERM, and for its children after half the stop timeout", got)
		}

		w.driver.End("i1", driver.Exit{Known: true}, "")
		w.pass(time.Second)
		w.want(w.t, "i1", fsm.Stopped, fsm.Unknown)
	})
}
