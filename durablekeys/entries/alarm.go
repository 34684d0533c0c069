package entries

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// The life of an alarm. Only the steps with a star raise the key's revision.
//
//	none ─Write*─► set ─Ring*─► ringing ─Settle: delivered─► none
//	                             │    ▲
//	                             └────┘ Settle: failed, with a later time for the next try
//
// A write can replace or cancel it at any time.

// FirstAlarm comes before the positions of all alarms.
const FirstAlarm Position = alarmKind + "000000000000"

// RingingAlarm is the revision that set an alarm, as the cause of its turn. The turn's commit clears the alarm.
type RingingAlarm uint64

// find implements [Cause]. Its error has the kind Moved.
func (a RingingAlarm) find(k *key) (response string, isDone bool, err error) {
	return "", false, a.consume(k, nil)
}

// consume implements [Cause].
func (a RingingAlarm) consume(k *key, _ []byte) error {
	if !k.rings(uint64(a)) {
		return fsm.Errorf(durablekeys.Moved, "", "", "the alarm has been moved, cancelled or handled")
	}
	return nil
}

// position returns "" for no alarm.
func (k *key) position(a alarm) Position {
	if a.id == 0 {
		return ""
	}
	return Position(alarmKind + timeText(a.nextTry) + tagOf(k.name))
}

// roundUp returns the first millisecond that is not before a time, so that no alarm is early.
func roundUp(t time.Time) int64 { return t.Add(time.Millisecond - 1).UnixMilli() }

func (k *key) changeAlarm(c *durablekeys.AlarmChange) error {
	if c == nil {
		return nil
	}
	if c.Cancel {
		k.head.alarm = alarm{}
		return nil
	}

	at := c.At
	if at.IsZero() {
		at = k.now.Add(c.Delay)
	}
	if at.Sub(k.now) > durablekeys.MaxDelay {
		return fsm.Errorf(fsm.Invalid, "", "", "the alarm is more than %d days ahead", durablekeys.MaxDelay/(24*time.Hour)).
			WithHint("a number is a delay in seconds; write a time as in 2030-01-31T12:00:00Z")
	}

	old, next := k.head.alarm, k.newAlarm(time.UnixMilli(max(0, roundUp(at))), c.At.IsZero())
	if isUnchanged := old.id != 0 && !old.isRinging && old.at == next.at; !isUnchanged {
		k.head.alarm = next
	}
	return nil
}

// newAlarm returns an alarm for a calendar time, or for the cluster's time at which a delay ends. Programs read both
// back as calendar times. An alarm in the past does not overtake those that are waiting.
func (k *key) newAlarm(at time.Time, isDelay bool) alarm {
	a := alarm{id: k.head.revision, at: at.UnixMilli(), nextTry: max(at.UnixMilli(), k.now.UnixMilli()), turn: k.alarmTurn}

	switch offset := k.shard.ClockOffset(); {
	case isDelay:
		a.at = offset.Calendar(at).UnixMilli()
	case offset.IsActive(k.now) && k.isBefore(at):
		a.followsCalendar = true
		a.nextTry = k.nextCheck(at)
	}
	return a
}

// isBefore reports whether a calendar time has yet to come.
func (k *key) isBefore(calendar time.Time) bool {
	return k.shard.ClockOffset().Calendar(k.now).Before(calendar)
}

// nextCheck returns the cluster's time at which to look again at a timer with a calendar time.
func (k *key) nextCheck(calendar time.Time) int64 {
	return k.shard.ClockOffset().NextCheck(calendar, k.now).UnixMilli()
}

func (k *key) rings(id uint64) bool { return k.head.alarm.id == id && k.head.alarm.isRinging }

// ring begins a delivery, and responds without an alarm if none is due. The first one raises the revision, so a request
// that has seen the alarm as pending cannot write any more, and rely on a handler that has already run.
func (k *key) ring() error {
	a := &k.head.alarm
	if a.id == 0 {
		return nil
	}
	if a.nextTry > k.now.UnixMilli() {
		k.result.schedule(k.position(*a)) // whoever has found it due had another clock, and has passed it
		*a = alarm{}
		return nil
	}
	if k.isPaused() {
		return k.postponeAlarm()
	}
	if a.isRinging {
		return nil
	}

	k.result.IsUpkeep = true
	if at := time.UnixMilli(a.at); a.followsCalendar && k.isBefore(at) {
		a.nextTry = k.nextCheck(at)
		err := k.save()
		*a = alarm{}
		return err
	}

	a.isRinging = true
	k.head.revision++
	return k.save()
}

// Outcome is the end of one delivery.
type Outcome struct {
	// ID is the revision that set the alarm.
	ID uint64
	// Failure is zero if the alarm was delivered.
	durablekeys.Failure
}

// settle leaves any other alarm alone.
func (k *key) settle(o Outcome) error {
	a := &k.head.alarm
	if !k.rings(o.ID) {
		return nil
	}

	switch {
	case o.RetryIn == 0:
		*a = alarm{}
	case o.Status == durablekeys.StatusPaused:
		return k.postponeAlarm()
	default:
		a.Tries = a.After(&o.Failure)
		a.nextTry = max(a.nextTry+1, roundUp(k.now.Add(o.RetryIn)))
	}

	k.result.IsUpkeep = true
	return k.save()
}

func describeAlarm(shard Searchable, k *key, d Due) Due {
	stored, _ := shard.Get(k.name)
	h, _ := decodeHead(stored)
	return d.with(h.alarm.Tries)
}
