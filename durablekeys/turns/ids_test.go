package turns_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
)

// chargeOnSchedule makes the turns of alarms and messages start a task, whose result starts a second one. It keeps the usual program
// for all other turns.
func (w *world) chargeOnSchedule() {
	w.program.Store(new(durablekeys.TurnSender(charger{w})))
}

type charger struct{ w *world }

const (
	firstCharge  = `{"then": {"tasks": [{"name": "charge", "body": 2}]}}`
	secondCharge = `2`
)

func (c charger) SendTurn(ctx context.Context, run *durablekeys.Run) error {
	if run.Kind == durablekeys.KindAlarm || run.Kind == durablekeys.KindMessage {
		accept := run.Accept
		run.Accept = func([]byte) (int, error) {
			return accept([]byte(start(1, `{"name": "charge", "body": `+firstCharge+`}`)))
		}
	}
	return c.w.runUsual(ctx, run)
}

// chargeID returns the ID that derives from a turn for its task.
func chargeID(from turn, body string) string {
	e := entries.Effects{Tasks: []durablekeys.Task{{Name: "charge", JSON: []byte(body)}}}
	(&entries.Turn{Cause: entries.Message{}}).AssignIDs(from.ID, &e)
	return e.Tasks[0].ID
}

// wantDerivedCharges expects that a key has had so many turns of a kind, and that the IDs of all its tasks derive from them.
func (w *world) wantDerivedCharges(key, kind string, count int) {
	w.t.Helper()
	var want, got []string
	for _, cause := range w.runsOf(key, kind) {
		first := chargeID(cause, firstCharge)
		want = append(want, first)
		for _, result := range w.runsOf(key, durablekeys.KindResult) {
			if result.Task == first {
				want = append(want, chargeID(result, secondCharge))
			}
		}
	}
	for _, task := range w.runsOf(key, durablekeys.KindTask) {
		got = append(got, task.ID)
	}

	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(got, want) || len(slices.Compact(want)) != 2*count {
		w.t.Errorf("the tasks of %s have the IDs %q, want %q", key, got, want)
	}
}

// headFormats returns the first byte of each key's head, in the order of the keys.
func (w *world) headFormats() (formats string) {
	heads, _, err := w.Nodes()["n1"].Store.List(w.t.Context(), data, "k", "", 100)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, head := range heads {
		formats += fmt.Sprint(head.Value[0])
	}
	return formats
}

func TestTheIDsOfTasksDeriveFromScheduledTurns(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.chargeOnSchedule()
		w.want(w.post("a", `{"alarm": 1}`), "200 1")
		w.want(w.post("b", send("c", "same", "same")), "200 1")
		pass(10 * time.Second)

		w.wantDerivedCharges("a", durablekeys.KindAlarm, 1)
		w.wantDerivedCharges("c", durablekeys.KindMessage, 2)
	})
}

func TestAlarmsStoreTheirTurnIDs(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.want(w.post("a", `{"alarm": 3600}`), "200 1")
		w.repair(durablekeys.Repair{Key: "b", Action: durablekeys.Replace, Alarm: w.Now().Add(time.Hour)})
		w.want(w.headFormats(), "33")
	})
}

func TestAReusedIdempotencyKeyGivesTasksNewIDs(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.chargeOnSchedule()
		w.setTTL(time.Minute)
		for _, want := range []string{"200 1", "200 2"} {
			w.want(w.post("a", `{"alarm": 1, "tasks": [{"body": 1}]}`, withID), want)
			pass(10 * time.Second)
			w.serve(6 * time.Minute)
		}

		ids := map[string]bool{}
		for _, task := range w.runsOf("a", durablekeys.KindTask) {
			ids[task.ID] = true
		}
		if requests := w.runsOf("a", "request"); requests[0].ID != requests[1].ID || len(ids) != 6 {
			t.Errorf("the requests %+v have led to the tasks %v", requests, ids)
		}
	})
}

// The new data has another alarm with the same revision, which the old one's turn must not consume.
func TestAnAlarmOfReplacedDataTakesNoEffect(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		keys := []string{"a", "b", "c"} // some have the same leader in both keyspaces
		setAlarms := func() (alarms []durablekeys.Alarm) {
			for _, key := range keys {
				w.repair(durablekeys.Repair{Key: key, Action: durablekeys.Replace, Alarm: w.Now()})
				pass(10 * time.Millisecond)
				alarms = append(alarms, w.ring(key))
			}
			return alarms
		}

		released := make(chan struct{})
		w.afterRing.Store(new(func() { <-released }))
		old := setAlarms()
		pass(time.Second)

		replaced, _ := w.State().DurableData(group)
		w.Must(fsm.StageKeyspace{Keyspace: *replaced, Attempt: "a", Replaces: replaced.ID})
		pass(5 * time.Second)
		w.Must(fsm.CommitBackup{Backup: "empty", ClusterID: w.State().ClusterID(), Attempt: "a", Keyspaces: 1, Force: true})
		pass(5 * time.Second)
		current := setAlarms()
		close(released)
		pass(time.Minute)

		for n, key := range keys {
			if runs := w.runsOf(key, durablekeys.KindAlarm); len(runs) != 1 || runs[0].ID != current[n].TurnID || old[n].ID != current[n].ID {
				t.Errorf("the alarm %+v was replaced by %+v, and the turns are %+v", old[n], current[n], runs)
			}
		}
	})
}

func (w *world) ring(key string) durablekeys.Alarm {
	w.t.Helper()
	k, _ := w.State().DurableData(group)
	alarm, err := w.Nodes()["n1"].Store.DurableKeys().Ring(w.t.Context(), scheduler.Target{Group: group, Key: key, Keyspace: k.ID})
	if err != nil {
		w.t.Fatal(err)
	}
	return alarm
}

// hookedAlarms calls the afterRing of its world.
type hookedAlarms struct {
	scheduler.Store
	w *world
}

func (a hookedAlarms) Ring(ctx context.Context, t scheduler.Target) (durablekeys.Alarm, error) {
	alarm, err := a.Store.Ring(ctx, t)
	if after := a.w.afterRing.Load(); after != nil {
		(*after)()
	}
	return alarm, err
}
