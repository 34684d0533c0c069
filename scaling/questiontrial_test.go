package scaling_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// failsQuestions is a version that serves its clients and alarms.
const failsQuestions = "fails every question"

// askers plays the questions to some keys of a world, and the first proxy's meter for them.
type askers struct {
	w        *routedWorld
	keys     int
	measured fsm.Comparison
	meter    *shardtrial.Meter
}

// ask asks one question. a may be nil.
func (a *askers) ask() {
	if a == nil {
		return
	}

	w := a.w
	if a.measured != w.comparison || a.meter == nil {
		a.measured, a.meter = w.comparison, shardtrial.NewMeter(w.clock())
		a.meter.Miss()
	}
	if r := w.view().rollout; r.IsHandedBack() {
		a.meter.HandBack(w.clock(), r.HandBack.Since, nil)
	}

	key := strconv.Itoa(w.rng.IntN(a.keys))
	number, err := sharding.ShardOf(w.keyspace(), key)
	must(w.t, err)
	shard := w.view().shards[number]
	owner := w.instance(shard.Owner)
	if owner == nil || shard.Next != "" {
		return
	}

	attempt := shardtrial.Attempt{
		Instance: owner.ID, IsNew: owner.Release() == w.comparison.New, Epoch: shard.Epoch, Key: xxh3.HashString(key), Began: w.clock(), Ended: w.clock(),
	}
	if w.behaves[owner.Version] == failsQuestions || w.isInOutage() {
		a.meter.Fail(attempt)
	} else {
		a.meter.Serve(attempt)
	}
}

func (a *askers) read(proxy int, inFlight map[string]int) *shardtrial.Reading {
	if a == nil || a.meter == nil || proxy > 0 {
		return nil
	}
	return a.meter.Read(a.w.clock(), inFlight)
}

func TestAVersionThatFailsOnlyQuestionsIsRolledBack(t *testing.T) {
	for _, c := range []struct{ size, keys int }{{1, 1}, {1, 200}, {3, 200}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			w := newAlarmWorld(t, c.size, 30, alarmPeriod, 1, withShortWatch)
			w.askers = &askers{w: w.routedWorld, keys: c.keys}
			w.deploy(good)
			w.finish(fsm.RolloutSucceeded)
			w.watchEnd(fsm.WatchPassed)

			w.deploy(failsQuestions)
			w.finish(fsm.RolloutRolledBack)
		})
	}
}

func TestTheWatchReportsQuestionsThatBeginAfterTheRollout(t *testing.T) {
	w := newAlarmWorld(t, 1, 30, alarmPeriod, 1)
	w.deploy(failsQuestions)
	w.finish(fsm.RolloutSucceeded)
	w.play(time.Second)

	w.askers = &askers{w: w.routedWorld, keys: 200}
	w.watchEnd(fsm.WatchReported)
	if got := fmt.Sprint(w.rollout().Watch); !strings.Contains(got, "questions of other keys") {
		t.Errorf("the watch is %s", got)
	}
}
