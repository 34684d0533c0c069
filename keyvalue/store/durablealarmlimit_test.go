package store_test

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

func (b *bells) limit(settings fsm.Alarms) {
	put := lotsGroup(true)
	put.Group.Service.RouteByShard.Alarms = settings
	b.Must(put)
}

// workers counts the handlers that run at once, by instance.
type workers struct {
	mu            sync.Mutex
	running, most map[string]int
}

// work has each handler take as long as a function says.
func (b *bells) work(takes func(durablekeys.Caller) time.Duration) *workers {
	w := &workers{running: map[string]int{}, most: map[string]int{}}
	add := func(instance string, n int) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.running[instance] += n
		w.most[instance] = max(w.most[instance], w.running[instance])
	}

	b.handle(func(c durablekeys.Caller) int {
		add(c.Instance, 1)
		defer add(c.Instance, -1)
		select {
		case <-time.After(takes(c)):
		case <-b.t.Context().Done():
		}
		return http.StatusOK
	})
	return w
}

func (w *workers) wantMost(t *testing.T, limit int) {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.most["i1"] != limit || w.most["i2"] != limit {
		t.Errorf("the instances have had %v alarms at once, want %d", w.most, limit)
	}
}

func always(d time.Duration) func(durablekeys.Caller) time.Duration {
	return func(durablekeys.Caller) time.Duration { return d }
}

// dataLayouts are numbers of stored shards. With one, both owners' alarms are in one shard; with many, all nodes deliver to each owner.
var dataLayouts = []int{1, 4, 32}

func inEachDataLayout(t *testing.T, test func(*testing.T, *bells)) {
	for _, shards := range dataLayouts {
		t.Run(fmt.Sprint(shards, " stored shards"), func(t *testing.T) {
			withBells(t, threeDisks(), func(t *testing.T, b *bells) {
				if shards != b.keyspace(lotsData).Shards {
					b.Reshard(lotsData, fsm.Layout{Shards: shards})
					pass(10 * time.Second)
				}
				test(t, b)
			})
		})
	}
}

func TestEachOwnerGetsFourAlarmsAtATime(t *testing.T) {
	tier.Require(t, tier.CI)
	inEachDataLayout(t, func(t *testing.T, b *bells) {
		w := b.work(always(2 * time.Second))
		b.setAll(100, 5*time.Second)
		pass(16 * time.Second)
		if r := b.total(); r.Late < 9*time.Second || r.Demand < 2 || r.Demand > 8 {
			t.Errorf("the report is %+v", r)
		}

		pass(2 * time.Minute)
		w.wantMost(t, 4)
		if r := b.total(); r.Delivered != 100 || r.Delay != 0 || r.Late != 0 || r.Demand != 0 {
			t.Errorf("the report is %+v", r)
		}
		b.wantNone()
	})
}

func TestAnOwnerWithoutCapacityDelaysNoOtherOwnersAlarms(t *testing.T) {
	tier.Require(t, tier.CI)
	inEachDataLayout(t, func(t *testing.T, b *bells) {
		b.work(func(c durablekeys.Caller) time.Duration {
			if c.Instance == "i1" {
				return 5 * time.Second
			}
			return 0
		})
		due := b.setAll(100, 5*time.Second)

		pass(7 * time.Second)
		for n := range due {
			key := fmt.Sprint(n)
			if got := b.times(key); b.owner(key).Instance == "i2" && (len(got) != 1 || got[0].Sub(due[n]) > time.Second) {
				t.Errorf("alarm %d for %v has rung at %v", n, due[n], got)
			}
		}

		pass(5 * time.Minute)
		if r := b.total(); r.Delivered != 100 {
			t.Errorf("the report is %+v", r)
		}
		b.wantNone()
	})
}

func TestAnOwnersAlarmsAreSearchedOnceForAllItsShards(t *testing.T) {
	withBells(t, []*storetest.Disk{{}}, func(t *testing.T, b *bells) {
		const keys = 600
		b.Reshard("lots", fsm.Layout{Shards: 256})
		b.Reshard(lotsData, fsm.Layout{Shards: 1})
		pass(10 * time.Second)
		b.work(func(c durablekeys.Caller) time.Duration {
			if c.Instance == "i1" {
				return time.Second
			}
			return 10 * time.Millisecond
		})
		b.setAll(keys, 10*time.Second)

		b.searches.Store(0)
		pass(3 * time.Minute)
		// One search may find an alarm, and one more start it. If each lane searched alone, there would be over 2,000.
		if r, searches := b.total(), b.searches.Load(); r.Delivered != keys || searches > 2*keys {
			t.Errorf("after %d searches, the report is %+v", searches, r)
		}
	})
}

func TestWaitingAlarmsOutlastReshardsAndChangesOfTheLimit(t *testing.T) {
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		b.work(always(3 * time.Second))
		b.setAll(200, 5*time.Second)
		for _, change := range []func(){
			func() { b.Reshard("lots", fsm.Layout{Shards: 32}) },
			func() { b.limit(fsm.Alarms{Concurrency: 1}) },
			func() { b.Reshard(lotsData, fsm.Layout{Shards: 3}) },
			func() { b.Reshard("lots", fsm.Layout{Shards: 2}) },
			func() { b.limit(fsm.Alarms{Concurrency: 8}) },
		} {
			pass(7 * time.Second)
			change()
		}
		if b.total().Delay == 0 {
			t.Fatal("no alarm has waited through all changes")
		}

		pass(3 * time.Minute)
		b.wantNone()
		for n := range 200 {
			if len(b.times(fmt.Sprint(n))) == 0 {
				t.Errorf("alarm %d has not rung", n)
			}
		}
	})
}

func TestAlarmsRingOnTimeBesideSlowOnesThatFit(t *testing.T) {
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		b.limit(fsm.Alarms{Concurrency: 250})
		b.work(func(c durablekeys.Caller) time.Duration {
			if c.Key == "quick" {
				return 0
			}
			return 20 * time.Second
		})
		b.setAll(300, 10*time.Second)

		due := b.must(b.update("n1", "quick", in(11*time.Second))).Alarm
		pass(time.Minute)
		if got := b.times("quick"); len(got) != 1 || got[0].Sub(due) > 20*time.Millisecond {
			t.Errorf("the alarm for %v has rung at %v", due, got)
		}
	})
}

func TestTheAlarmsOfAnOwnerThatHasEndedWaitForTheNextOnesCapacity(t *testing.T) {
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		b.Reshard(lotsData, fsm.Layout{Shards: 1}) // so that one node has all places, before and after
		w := b.work(always(2 * time.Second))
		handler := b.handler
		b.handle(func(c durablekeys.Caller) int {
			if handler(c); c.Instance == "i1" {
				return http.StatusMisdirectedRequest
			}
			return http.StatusOK
		})
		b.setAll(60, 5*time.Second)

		pass(6 * time.Second)
		b.Must(fsm.StopInstances{Instances: []string{"i1"}})
		b.Report("i1", fsm.Stopped, fsm.Healthy)
		pass(2 * time.Minute)
		w.wantMost(t, 4)
		if r := b.total(); r.Delivered != 60 || r.Failed != 0 {
			t.Errorf("the report is %+v", r)
		}
	})
}

func TestAnAlarmMayTakeAsLongAsItsTimeout(t *testing.T) {
	tier.Require(t, tier.CI)
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		b.limit(fsm.Alarms{Timeout: fsm.Duration(time.Hour)})
		b.work(always(16 * time.Minute))
		b.must(b.update("n1", "42", in(0)))

		pass(17 * time.Minute)
		if r := b.total(); r.Delivered != 1 || len(b.times("42")) != 1 {
			t.Errorf("the alarm has rung at %v, and the report is %+v", b.times("42"), r)
		}
	})
}

func TestAnAlarmThatTimesOutKeepsTheReason(t *testing.T) {
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		b.respond(durablekeys.StatusTimedOut)
		b.must(b.update("n1", "42", in(0)))
		pass(time.Minute)

		got, err := b.Nodes()["n2"].Store.DurableKeys().Inspect(b.context(), "lots", "42", durablekeys.Query{})
		if r := b.total(); err != nil || got.Alarm.LastStatus != durablekeys.StatusTimedOut || r.TimedOut != 1 {
			t.Errorf("an operator sees %+v, %v, and the report is %+v", got, err, r)
		}
	})
}

// The proxy gives up after 30 s, but each handler keeps its worker for 50 s.
func TestHandlersThatOverrunTheirTimeoutDoNotPileUp(t *testing.T) {
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		w := b.work(always(50 * time.Second))
		work := b.handler
		b.handle(func(c durablekeys.Caller) int {
			go work(c)
			pass(30 * time.Second)
			return durablekeys.StatusTimedOut
		})
		b.setAll(60, 5*time.Second)

		pass(40 * time.Second)
		if r := b.total(); r.TimedOut != 8 {
			t.Errorf("after the first timeouts, the report is %+v", r)
		}
		pass(5 * time.Minute)
		w.wantMost(t, 4)
	})
}

// A client's write replaces the alarm during each delivery, so the handler's own write gets 421.
func TestAnAlarmThatIsReplacedAgainAndAgainHasNotFailed(t *testing.T) {
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		b.handle(func(c durablekeys.Caller) int {
			if len(b.times(c.Key)) > 20 {
				return http.StatusOK
			}
			b.must(b.update("n1", c.Key, in(0)))
			return http.StatusMisdirectedRequest
		})
		b.must(b.update("n1", "42", in(0)))

		pass(10 * time.Second)
		if r := b.total(); r.Delivered != 1 || r.Failed != 0 {
			t.Errorf("the report is %+v", r)
		}
	})
}

func TestAFailingAlarmWhoseShardHasMovedIsReportedAsMoved(t *testing.T) {
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		b.respond(http.StatusInternalServerError)
		b.must(b.update("n1", "42", in(0)))
		pass(2 * time.Minute)
		if r := b.total(); r.Failing != 1 || r.Moved != 0 {
			t.Fatalf("the report is %+v", r)
		}

		leader := b.replicas("42")[0]
		b.Kill(leader)
		b.Until("another node leads", func() bool { return b.replicas("42")[0] != leader && b.replicas("42")[0] != "" })
		if r := b.schedulers[leader].Reports()[lotsAlarms]; r.Failing != r.Moved {
			t.Errorf("the former leader reports %+v", r)
		}
	})
}

func TestAGroupWithoutAConcurrencyKeepsTheLimitOfEachNode(t *testing.T) {
	withBellsAt(t, fsm.LevelStateful, []*storetest.Disk{{}}, func(t *testing.T, b *bells) {
		b.Must(fsm.RaiseLevel{To: fsm.NewestLevel}, lotsGroup(true))
		const keys = 3 * scheduler.MaxInFlight
		b.work(always(20 * time.Second))
		b.setAll(keys, time.Second)

		pass(11 * time.Second)
		if r := b.schedulers["n1"].Reports()[lotsAlarms]; r.Running != scheduler.MaxInFlight || r.Late < 9*time.Second || r.Demand != 0 {
			t.Errorf("the report is %+v", r)
		}

		pass(time.Minute)
		if report := b.total(); report.Delivered != keys || report.Delay != 0 {
			t.Errorf("the report is %+v", report)
		}
	})
}
