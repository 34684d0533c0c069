package store_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// bells runs a scheduler on each node, and stands for the proxies and the owners.
type bells struct {
	lots
	schedulers map[string]*scheduler.Scheduler
	stops      map[string]func()
	// searches counts those in shards, and looks the schedulers' reads of the state.
	searches, looks atomic.Int64
	// failRings and failSettles are how many of those requests the store is still to fail.
	failRings, failSettles atomic.Int64

	mu      sync.Mutex
	handler func(c durablekeys.Caller) (status int)
	rung    map[string][]time.Time
}

func withBells(t *testing.T, disks []*storetest.Disk, test func(*testing.T, *bells)) {
	withBellsAt(t, fsm.NewestLevel, disks, test)
}

func withBellsAt(t *testing.T, level int, disks []*storetest.Disk, test func(*testing.T, *bells)) {
	withLotsAt(t, level, disks, func(t *testing.T, w lots) {
		b := &bells{lots: w, schedulers: map[string]*scheduler.Scheduler{}, stops: map[string]func(){}, rung: map[string][]time.Time{}}
		b.respond(http.StatusOK)
		for node := range w.Nodes() {
			b.run(node)
		}
		defer b.stopAll()
		test(t, b)
	})
}

// watchedStore counts the searches for alarms, and fails requests on demand.
type watchedStore struct {
	scheduler.Store
	*bells
}

func (s watchedStore) Ring(ctx context.Context, t scheduler.Target) (durablekeys.Alarm, error) {
	if s.failRings.Add(-1) >= 0 {
		return durablekeys.Alarm{}, context.DeadlineExceeded
	}
	return s.Store.Ring(ctx, t)
}

func (s watchedStore) Settle(ctx context.Context, t scheduler.Target, o entries.Outcome) error {
	if s.failSettles.Add(-1) >= 0 {
		return context.DeadlineExceeded
	}
	return s.Store.Settle(ctx, t, o)
}

func (s watchedStore) FindDue(id replica.ID, from entries.Position, limit int) scheduler.Found {
	s.searches.Add(1)
	return s.Store.FindDue(id, from, limit)
}

// watchedCluster counts the reads of the state.
type watchedCluster struct {
	*storetest.Node
	looks *atomic.Int64
}

func (c watchedCluster) State() *fsm.State {
	c.looks.Add(1)
	return c.Node.State()
}

func newScheduler(c turns.Cluster, node string, s scheduler.Store, sender durablekeys.AlarmSender) *scheduler.Scheduler {
	queue := scheduler.NewQueue(c, node)
	runner := turns.NewRunner(turns.Config{Cluster: c, Queue: queue, Alarms: s, AlarmSender: sender})
	return scheduler.New(scheduler.Config{Store: s, Queue: queue, Kinds: runner.Kinds(), Log: slog.New(slog.DiscardHandler)})
}

var lotsAlarms = scheduler.Topic{Group: "lots", Kind: durablekeys.KindAlarm}

func (b *bells) run(node string) {
	n := b.Nodes()[node]
	d := newScheduler(watchedCluster{n, &b.looks}, node, watchedStore{n.Store.DurableKeys(), b}, b)
	ctx, cancel := context.WithCancel(b.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { d.Run(ctx) })

	b.schedulers[node] = d
	b.stops[node] = func() {
		cancel()
		wg.Wait()
	}
}

func (b *bells) stopAll() {
	for _, stop := range b.stops {
		stop()
	}
}

func (b *bells) handle(handler func(durablekeys.Caller) int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.handler = handler
}

func (b *bells) respond(status int) { b.handle(func(durablekeys.Caller) int { return status }) }

// hangs is the status of an owner that never responds.
const hangs = 0

// SendAlarm implements [durablekeys.AlarmSender].
func (b *bells) SendAlarm(ctx context.Context, d durablekeys.Delivery) (int, error) {
	key, c := d.Key, b.owner(d.Key)
	if !d.MayReach(c.Instance) {
		return http.StatusMisdirectedRequest, nil
	}
	c.Alarm = d.Alarm

	b.mu.Lock()
	b.rung[key] = append(b.rung[key], b.Now())
	handler := b.handler
	b.mu.Unlock()

	status := handler(c)
	switch status {
	case hangs:
		<-ctx.Done()
	case durablekeys.StatusTimedOut:
		return 0, fsm.Errorf(durablekeys.TimedOut, "", "", "no response")
	}
	return status, ctx.Err()
}

func (b *bells) times(key string) []time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.rung[key])
}

func in(delay time.Duration) durablekeys.Change {
	return durablekeys.Change{Alarm: &durablekeys.AlarmChange{Delay: delay}}
}

// setAll gives the keys "0", "1" and so on an alarm, and returns its times.
func (b *bells) setAll(keys int, delay time.Duration) (due []time.Time) {
	for n := range keys {
		due = append(due, b.must(b.update("n1", fmt.Sprint(n), in(delay))).Alarm)
	}
	return due
}

// wantNone checks that no key has an alarm.
func (b *bells) wantNone() {
	b.t.Helper()
	for _, n := range b.Nodes() {
		keys, _, err := n.Store.DurableKeys().List(b.context(), "lots", "", "", durablekeys.MaxReadValues)
		if at := slices.IndexFunc(keys, func(k durablekeys.Summary) bool { return k.Alarm.ID != 0 }); err != nil || at >= 0 {
			b.t.Fatalf("of %d keys, number %d has an alarm: %v", len(keys), at, err)
		}
	}
}

func (b *bells) total() (sum scheduler.Report) {
	for _, d := range b.schedulers {
		r := d.Reports()[lotsAlarms]
		sum.Delivered += r.Delivered
		sum.Failed += r.Failed
		sum.Failing += r.Failing
		sum.Examples = append(sum.Examples, r.Examples...)
		sum.Delay = max(sum.Delay, r.Delay)
		sum.Late = max(sum.Late, r.Late)
		sum.Demand += r.Demand
		sum.TimedOut += r.TimedOut
		sum.Moved += r.Moved
	}
	return sum
}

func TestAlarmRingsOnceAtItsTimeAndCostsNothingBefore(t *testing.T) {
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		due := b.setAll(20, time.Minute)
		b.must(b.update("n2", "0", durablekeys.Change{Alarm: &durablekeys.AlarmChange{Cancel: true}}))
		due[1] = b.must(b.update("n2", "1", in(2*time.Minute))).Alarm
		due[2] = b.must(b.update("n2", "2", in(50*time.Second))).Alarm

		before := b.searches.Load()
		pass(49 * time.Second)
		if searches := b.searches.Load() - before; searches > 0 {
			t.Errorf("%d searches before any alarm was due", searches)
		}

		pass(2 * time.Minute)
		if got := b.times("0"); len(got) > 0 {
			t.Errorf("a cancelled alarm has rung at %v", got)
		}
		for n := 1; n < len(due); n++ {
			got := b.times(fmt.Sprint(n))
			if len(got) != 1 || got[0].Before(due[n]) || got[0].Sub(due[n]) > 20*time.Millisecond {
				t.Errorf("alarm %d for %v has rung at %v", n, due[n], got)
			}
		}
		b.wantNone()
	})
}

func TestOverdueAlarmsThatMustWaitAreNotPolled(t *testing.T) {
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		b.setAll(20, 10*time.Second)
		b.Must(lotsGroup(false))
		pass(20 * time.Second)

		before := b.looks.Load()
		pass(time.Minute)
		if looks := b.looks.Load() - before; looks > 0 {
			t.Errorf("the schedulers have woken %d times", looks)
		}

		b.Must(lotsGroup(true))
		pass(time.Second)
		b.wantNone()
	})
}

func TestAlarmsSurviveChanges(t *testing.T) {
	tier.Require(t, tier.CI)
	events := map[string]func(*bells){
		"leader change": func(b *bells) {
			b.stops["n2"]()
			b.Kill("n2")
		},
		"cut-off leader": func(b *bells) {
			b.Nodes()["n2"].Cut.Store(b.State())
			pass(30 * time.Second)
			b.Kill("n2")
		},
		"power cut": func(b *bells) {
			b.stopAll()
			for node, disk := range b.CutPower() {
				b.Start(node, disk)
				b.run(node)
			}
		},
		"new node": func(b *bells) {
			b.Start("n4", &storetest.Disk{})
			b.run("n4")
		},
		"split": func(b *bells) {
			if _, err := b.Nodes()["n1"].Store.Split(b.context(), lotsData, 64); err != nil {
				b.t.Fatal(err)
			}
		},
		"reshard": func(b *bells) { b.Reshard(lotsData, fsm.Layout{Shards: 7}) },
		"flag removed for a while": func(b *bells) {
			b.Must(lotsGroup(false))
			pass(30 * time.Second)
			b.Must(lotsGroup(true))
		},
	}

	for name, event := range events {
		for _, isRinging := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ringing=", isRinging), func(t *testing.T) {
				withBells(t, threeDisks(), func(t *testing.T, b *bells) {
					b.respond(http.StatusInternalServerError)
					due := b.setAll(40, 10*time.Second)
					if isRinging {
						pass(11 * time.Second)
					}

					event(b)
					fixed := b.Now()
					b.respond(http.StatusNoContent)
					pass(time.Minute)

					for n := range due {
						got := b.times(fmt.Sprint(n))
						if len(got) == 0 || got[0].Before(due[n]) || got[len(got)-1].Before(fixed) {
							t.Errorf("alarm %d for %v has rung at %v", n, due[n], got)
						}
					}
					b.wantNone()
				})
			})
		}
	}
}

func TestFailingAlarmBacksOffAndIsReported(t *testing.T) {
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		b.respond(http.StatusInternalServerError)
		b.must(b.update("n1", "42", in(0)))
		pass(3 * time.Minute)

		tries, report := len(b.times("42")), b.total()
		if tries < 7 || tries > 12 || report.Failed != uint64(tries) || report.Failing != 1 || report.Examples[0].Key != "42" {
			t.Errorf("after %d tries, the report is %+v", tries, report)
		}
		got, err := b.Nodes()["n2"].Store.DurableKeys().Inspect(b.context(), "lots", "42", durablekeys.Query{})
		if err != nil || got.Alarm.Failures != tries || got.Alarm.LastStatus != http.StatusInternalServerError {
			t.Errorf("an operator sees %+v, %v", got, err)
		}

		b.must(b.update("n1", "42", durablekeys.Change{Alarm: &durablekeys.AlarmChange{Cancel: true}}))
		pass(2 * time.Minute)
		if report := b.total(); report.Failing != 0 || len(b.times("42")) != tries {
			t.Errorf("after its cancellation, the report is %+v", report)
		}
	})
}

func TestHandlerSetsTheNextAlarm(t *testing.T) {
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		var running atomic.Int32
		b.handle(func(c durablekeys.Caller) int {
			if running.Add(1) > 1 {
				t.Error("a key has two deliveries at once")
			}
			defer running.Add(-1)

			state := b.must(b.read("n2", c))
			if len(b.times("42")) < 5 {
				b.must(b.write("n2", c, durablekeys.Change{Revision: state.Revision, Alarm: in(0).Alarm}))
			}
			pass(time.Second)
			return http.StatusOK
		})

		b.must(b.update("n1", "42", in(0)))
		pass(6 * time.Second)
		if got := b.times("42"); len(got) != 5 {
			t.Errorf("the alarms have rung at %v", got)
		}
		b.wantNone()
	})
}

func TestRefusedAlarmIsSentAgainWithoutAFailure(t *testing.T) {
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		b.handle(func(c durablekeys.Caller) int {
			if c.Key == "always" || len(b.times(c.Key)) == 1 {
				return http.StatusMisdirectedRequest
			}
			return http.StatusOK
		})

		b.must(b.update("n1", "once", in(0)))
		pass(time.Second)
		if report := b.total(); report.Delivered != 1 || report.Failed != 0 {
			t.Errorf("the report is %+v", report)
		}

		b.must(b.update("n1", "always", in(0)))
		pass(time.Minute)
		if report := b.total(); report.Failing != 1 || len(b.times("always")) > 50 {
			t.Errorf("after %d tries, the report is %+v", len(b.times("always")), report)
		}
	})
}

func TestAlarmLeavesAFrozenOwnerWithItsKey(t *testing.T) {
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		b.respond(hangs)
		b.must(b.update("n1", "42", in(0)))
		pass(time.Minute)
		if got := b.times("42"); len(got) != 1 {
			t.Errorf("a slow owner has got the alarm at %v", got)
		}

		b.respond(http.StatusOK)
		b.move("42")
		pass(3 * time.Second)
		if report := b.total(); report.Delivered != 1 || report.Failed != 0 {
			t.Errorf("the report is %+v", report)
		}
	})
}

// The group has no concurrency, so the delivery that has waited reaches the new owner itself.
func TestAlarmThatWaitedForAnOwnerLeavesItWithItsKey(t *testing.T) {
	withBellsAt(t, fsm.LevelStateful, threeDisks(), func(t *testing.T, b *bells) {
		b.respond(hangs)
		b.must(b.update("n1", "42", in(10*time.Second)))
		b.Must(fsm.StopInstances{Instances: []string{"i1", "i2"}})
		for _, id := range []string{"i1", "i2"} {
			b.Report(id, fsm.Stopped, fsm.Healthy)
		}
		pass(15 * time.Second)

		b.Run("lots", "i3", "worker", "127.0.0.1:3", fsm.Healthy)
		pass(time.Minute)
		if got := b.times("42"); len(got) != 1 {
			t.Errorf("a slow owner has got the alarm at %v", got)
		}

		b.respond(http.StatusOK)
		b.move("42")
		pass(3 * time.Second)
		b.wantNone()
	})
}

// target returns a key under its present leader.
func (w lots) target(key string) scheduler.Target {
	data := w.keyspace(lotsData)
	n, _ := sharding.ShardOf(data, entries.HeadName(key))
	row, _ := w.State().ReplicasAt(lotsData, n)
	return scheduler.Target{Group: "lots", Key: key, Keyspace: data.ID, Epoch: row.Epoch}
}

// The recovery loses the handler's write, so its late success must not clear the alarm.
func TestRecoveredAlarmOutlastsALateSuccess(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		w.must(w.update("n1", "42", in(0)))
		pass(time.Second)
		target, replicas := w.target("42"), w.replicas("42")
		leader, survivor := replicas[0], replicas[1]
		alarm, err := w.Nodes()[leader].Store.DurableKeys().Ring(w.context(), target)
		if err != nil || alarm.ID == 0 {
			t.Fatalf("%+v has rung: %v", alarm, err)
		}

		pass(time.Second)
		disk := w.Kill(survivor)
		pass(5 * time.Second)
		w.must(w.update(leader, "42", set(0, "closed", "true")))

		w.CutPower()
		w.Start(survivor, disk)
		w.Start("n4", &storetest.Disk{})
		pass(5 * time.Second)
		if _, err := w.Nodes()[survivor].Store.Recover(w.context(), lotsData, true); err != nil {
			t.Fatal(err)
		}
		pass(5 * time.Second)

		keys := w.Nodes()[survivor].Store.DurableKeys()
		if err := keys.Settle(w.context(), target, entries.Outcome{ID: alarm.ID}); fsm.KindOf(err) != fsm.Conflict {
			t.Errorf("the late success has returned %v", err)
		}
		if got, err := keys.Inspect(w.context(), "lots", "42", durablekeys.Query{}); err != nil || got.Count != 0 || got.Alarm.ID != alarm.ID {
			t.Errorf("the key has %+v, %v", got, err)
		}
	})
}

// backUp loads a copy of the data into a staged keyspace, which the function that it returns puts in the data's place.
func (b *bells) backUp() (restore func()) {
	s, live := b.Nodes()["n1"].Store, b.keyspace(lotsData)
	staged := stageOn(b.World, *live)
	for n := range live.Shards {
		err := s.ReadShard(b.context(), live, n, "", func(page []*store.Entry) error { return s.RestorePage(b.context(), staged, n, 0, page) })
		if err != nil {
			b.t.Fatal(err)
		}
	}
	return func() {
		b.Must(fsm.CommitBackup{Backup: "b", Attempt: "a", Keyspaces: 1, ClusterID: b.State().ClusterID()})
	}
}

// The handler's work is rolled back by the restore, so its late success must not clear the restored alarm.
func TestRestoredAlarmRingsAgain(t *testing.T) {
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		restored := make(chan struct{})
		b.handle(func(durablekeys.Caller) int {
			<-restored
			return http.StatusOK
		})
		b.must(b.update("n1", "ringing", in(0)))
		b.must(b.update("n1", "waiting", in(30*time.Second)))
		b.must(b.update("n1", "42", set(0, "bid", "1")))
		pass(time.Second)

		old, restore := b.owner("42"), b.backUp()
		b.must(b.update("n1", "42", set(0, "bid", "2")))
		restore()
		close(restored)

		if got := b.must(b.read("n2", b.owner("42"))); valuesOf(got) != "bid=1" {
			t.Errorf("the key has %+v", got)
		}
		b.wantFenced(old, 1)
		pass(time.Minute)
		if ringing, waiting := b.times("ringing"), b.times("waiting"); len(ringing) != 2 || len(waiting) != 1 {
			t.Errorf("the alarms have rung at %v and %v", ringing, waiting)
		}
		b.wantNone()
	})
}

func TestAlarmOutlastsErrorsOfTheStore(t *testing.T) {
	withBells(t, threeDisks(), func(t *testing.T, b *bells) {
		b.failRings.Store(2)
		b.failSettles.Store(1)
		b.must(b.update("n1", "42", in(0)))

		pass(5 * time.Second)
		if got := b.times("42"); len(got) != 2 {
			t.Errorf("the alarm has rung at %v", got)
		}
		b.wantNone()
	})
}

func TestAlarmIsNotEarlyForASchedulerWhoseClockIsAhead(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		w.must(w.update("n1", "42", in(time.Minute)))
		follower := w.Nodes()[w.replicas("42")[1]]
		follower.Skew.Store(int64(time.Hour))

		if alarm, err := follower.Store.DurableKeys().Ring(w.context(), w.target("42")); err != nil || alarm.ID != 0 {
			t.Errorf("%+v has rung: %v", alarm, err)
		}
	})
}

func TestFullStoreKeepsDeletionsAndAlarmsGoing(t *testing.T) {
	free := new(atomic.Int64)
	ways := map[string]struct {
		disk *storetest.Disk
		fill func(*bells)
	}{
		"memory": {&storetest.Disk{MemoryLimit: mib}, func(b *bells) { // names always stay in memory
			var named []durablekeys.Value
			for n := range 3000 {
				named = append(named, durablekeys.Value{Name: fmt.Sprintf("%0500d", n), JSON: []byte("1")})
			}
			b.must(b.update("n1", "many", durablekeys.Change{Values: named}))
		}},
		"quota": {&storetest.Disk{}, func(b *bells) {
			k := *b.keyspace(lotsData)
			k.QuotaMiB = 1
			b.Must(fsm.PutKeyspace{Keyspace: k})
		}},
		"disk": {&storetest.Disk{FreeBytes: free}, func(*bells) { free.Store(0) }},
	}

	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			free.Store(1 << 40)
			withBells(t, []*storetest.Disk{way.disk}, func(t *testing.T, b *bells) {
				b.respond(http.StatusInternalServerError)
				b.setAll(4, 30*time.Second)
				b.must(b.update("n1", "big", durablekeys.Change{Values: []durablekeys.Value{
					{Name: "a", JSON: make([]byte, 700<<10)}, {Name: "b", JSON: make([]byte, 700<<10)}, {Name: "c", JSON: []byte("1")},
				}}))
				way.fill(b)
				pass(20 * time.Second)

				for _, change := range []durablekeys.Change{set(0, "more", "1"), in(time.Hour)} {
					if _, err := b.update("n1", "big", change); fsm.KindOf(err) != fsm.OutOfMemory {
						t.Fatalf("a full store has responded with %v", err)
					}
				}
				for n := range 40 { // in all shards, also those that have had no write
					b.must(b.read("n1", b.owner(fmt.Sprint("absent", n))))
				}
				b.must(b.update("n1", "big", durablekeys.Change{Values: []durablekeys.Value{{Name: "c"}}}))

				pass(15 * time.Second)
				b.respond(http.StatusOK)
				pass(time.Minute)
				b.wantNone()
				if got := b.must(b.read("n1", b.owner("big"))); got.Revision != 2 || len(got.Values) != 2 {
					t.Errorf("the key has revision %d and %d values", got.Revision, len(got.Values))
				}
			})
		})
	}
}
