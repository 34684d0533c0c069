package scaling_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// How the owners of a version behave with alarms. They serve their clients.
const (
	failsAlarms     = "fails every alarm"
	failsMostAlarms = "fails the alarms of nine keys in ten"
	hangsOnAlarms   = "hangs on every alarm"
)

// alarmWorld plays the deliverers of a routedWorld's alarms, and the proxies' meters for them.
type alarmWorld struct {
	*routedWorld
	keys []*alarmedKey
	// period is when a handler sets the next alarm; 0 for never.
	period time.Duration
	// alwaysFails says whose alarms fail under every version.
	alwaysFails func(key int) bool
	// kind is that of the scheduled work; "" for alarms.
	kind string

	measured    fsm.Comparison
	alarmMeters [numProxies]*shardtrial.Meter
	hanging     map[string]int // by owner
}

type alarmedKey struct {
	number, shard int
	hash          uint64
	// at is when the alarm was first due, and nextTry is zero for none.
	at, nextTry time.Time
	failures    int
	// hung is the attempt that has no response, if its Instance is set.
	hung shardtrial.Attempt
}

// newAlarmWorld has durable keys whose alarms are spread over their period.
func newAlarmWorld(t *testing.T, size, keys int, period time.Duration, seed uint64, edits ...func(*fsm.Group)) *alarmWorld {
	w := &alarmWorld{
		routedWorld: newWorldOnShards(t, "web", size, 256, seed, edits...),
		period:      period, alwaysFails: func(int) bool { return false }, hanging: map[string]int{},
	}
	w.alarms, w.perStep = w, 1

	for n := range keys {
		name := strconv.Itoa(int(seed)*keys + n)
		shard, err := sharding.ShardOf(w.keyspace(), name)
		must(t, err)

		key := &alarmedKey{number: n, shard: shard, hash: xxh3.HashString(name)}
		if period > 0 {
			key.set(w.now.Add(time.Duration(w.rng.Int64N(int64(period)))))
		}
		w.keys = append(w.keys, key)
	}
	return w
}

func (k *alarmedKey) set(at time.Time) { k.at, k.nextTry, k.failures = at, at, 0 }

func (w *alarmWorld) ringAll() {
	for _, key := range w.keys {
		key.set(w.now)
	}
}

func (w *alarmWorld) awaitHandover() {
	for range 600 {
		if w.play(time.Second); !w.firstHandover.IsZero() {
			return
		}
	}
	w.t.Fatal("the new version has got no shard")
}

// deliver takes all alarms one step further. w may be nil.
func (w *alarmWorld) deliver() {
	if w == nil {
		return
	}

	r := w.view().rollout
	for p, m := range w.alarmMeters {
		if w.measured != w.comparison || m == nil {
			if w.measured.New != w.comparison.New {
				m = nil
			}
			w.alarmMeters[p] = shardtrial.NewAlarmMeter(w.clock(), m)
		}
		if r.IsHandedBack() {
			w.alarmMeters[p].HandBack(w.clock(), r.HandBack.Since, nil)
		}
	}
	w.measured = w.comparison

	shards, concurrency := w.view().shards, w.group().Service.RouteByShard.Alarms.Concurrency
	for _, key := range w.keys {
		if !key.nextTry.IsZero() && !key.nextTry.After(w.now) {
			w.advanceAlarm(key, shards[key.shard], r, concurrency)
		}
	}
}

func (w *alarmWorld) advanceAlarm(key *alarmedKey, shard fsm.Shard, r *fsm.Rollout, concurrency int) {
	if a := key.hung; a.Instance != "" {
		hasTimedOut := w.clock()-a.Began >= requestTimeout
		if hasTimedOut {
			w.fail(key, a, r)
		}
		if hasTimedOut || a.Epoch != shard.Epoch {
			w.hanging[a.Instance]--
			key.hung = shardtrial.Attempt{}
		}
		return
	}

	owner := w.instance(shard.Owner)
	if owner == nil || !owner.CanServe() || shard.Next != "" || w.hanging[owner.ID] >= concurrency {
		return
	}

	a := shardtrial.Attempt{Instance: owner.ID, IsNew: owner.Release() == w.comparison.New, Epoch: shard.Epoch, Key: key.hash, Began: w.clock(), Ended: w.clock()}
	a.Work = durablekeys.TrialWorkOf(w.kind)
	switch is := w.behaves[owner.Version]; {
	case is == hangsOnAlarms:
		key.hung = a
		w.hanging[owner.ID]++
	case w.isInOutage(), w.alwaysFails(key.number), is == failsAlarms, is == failsMostAlarms && key.number%10 != 0:
		w.fail(key, a, r)
	case w.period > 0:
		w.alarmMeters[key.shard%numProxies].Serve(a)
		key.set(w.now.Add(w.period))
	default:
		w.alarmMeters[key.shard%numProxies].Serve(a)
		key.set(time.Time{})
	}
}

func (w *alarmWorld) fail(key *alarmedKey, a shardtrial.Attempt, r *fsm.Rollout) {
	a.Ended = w.clock()
	if r != nil && (key.failures == 0 || !key.at.Before(r.StartedAt)) {
		w.alarmMeters[key.shard%numProxies].Fail(a)
	}

	key.failures++
	pause := async.Backoff{First: time.Second, Max: time.Minute}.Nth(key.failures)
	key.nextTry = w.now.Add(pause/2 + time.Duration(w.rng.Int64N(int64(pause))))
}

// read returns the reading of one proxy. w may be nil.
func (w *alarmWorld) read(proxy int) *shardtrial.Reading {
	if w == nil || w.alarmMeters[proxy] == nil {
		return nil
	}

	inFlight := map[string]int{}
	for _, i := range w.view().running {
		if i.Release() == w.comparison.New {
			inFlight[i.ID] = w.hanging[i.ID]
		}
	}
	return w.alarmMeters[proxy].Read(w.clock(), inFlight)
}

// watchEnd plays until the watch of a rollout that has succeeded ends.
func (w *alarmWorld) watchEnd(want fsm.WatchState) {
	w.t.Helper()
	for began := w.now; w.rollout().Watch.State.Active() && w.now.Sub(began) < 30*time.Minute; {
		w.play(time.Second)
	}
	if got := w.rollout().Watch; got.State != want {
		w.t.Fatalf("the watch is not %s: %+v", want, got)
	}
}
