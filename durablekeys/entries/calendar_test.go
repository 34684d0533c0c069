package entries_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/internal/clockoffset"
)

// timerKinds set a timer of the key "a" for a calendar time, or else with a delay.
var timerKinds = map[string]func(at time.Time, delay time.Duration) entries.Effects{
	"alarm": func(at time.Time, delay time.Duration) entries.Effects {
		return entries.Effects{Alarm: &durablekeys.AlarmChange{At: at, Delay: delay}}
	},
	"message": func(at time.Time, delay time.Duration) entries.Effects {
		return entries.Effects{Send: []durablekeys.Message{{To: "b", JSON: []byte("1"), At: at, Delay: delay}}}
	},
}

// setClocksBack begins an offset, and returns the calendar's time.
func (s *shard) setClocksBack(by time.Duration) time.Time {
	s.offset = s.offset.Revise(s.now, by)
	return s.view("a").Time
}

// runTimers advances the time from one position to the next, up to a limit, until a timer is delivered. It returns the bodies.
func (s *shard) runTimers(limit time.Time) (delivered []string) {
	s.t.Helper()
	for range 200 {
		alarms, _ := entries.FindDue(s, entries.FirstAlarm, limit, 1)
		pairs, _ := entries.FindDue(s, entries.FirstPair, limit, 1)
		due := append(alarms, pairs...)
		if len(due) == 0 {
			s.now = limit
			return nil
		}
		if at := due[0].Position.Time(); at.After(s.now) {
			s.now = at
		}

		if len(alarms) > 0 && s.must("a", ring).Alarm.ID != 0 {
			return []string{"alarm"}
		}
		if len(pairs) > 0 {
			delivered = s.deliverPair(pairs[0])
		}
		if len(delivered) > 0 {
			return delivered
		}
	}
	s.t.Fatal("a timer is checked again and again")
	return nil
}

func (s *shard) deliverPair(due entries.Due) (bodies []string) {
	s.t.Helper()
	batch, _, err := entries.Collect(s, due.Key, entries.ReceiverID(due.Suffix), s.now)
	if err == nil {
		_, err = entries.SettleBatch(s, batch, entries.BatchOutcome{IsReleased: true, Delivered: len(batch.Messages)}, s.now)
	}
	if err != nil {
		s.t.Fatal(err)
	}

	for _, l := range batch.Messages {
		bodies = append(bodies, l.JSON)
	}
	return bodies
}

func TestTimersDuringAClockOffset(t *testing.T) {
	const hour, year = time.Hour, 365 * 24 * time.Hour
	type setter func(at time.Time, delay time.Duration)

	// Each story returns the cluster's time at which its timer must be delivered.
	for name, story := range map[string]func(s *shard, set setter) time.Time{
		"a calendar time waits for the clocks": func(s *shard, set setter) time.Time {
			set(s.setClocksBack(2*hour).Add(hour), 0)
			return s.now.Add(54 * time.Minute)
		},
		"a calendar time after the offset": func(s *shard, set setter) time.Time {
			s.setClocksBack(hour)
			set(s.now.Add(20*hour), 0)
			return s.now.Add(20 * hour)
		},
		"a past time is due": func(s *shard, set setter) time.Time {
			set(s.setClocksBack(2*hour).Add(-time.Second), 0)
			return s.now
		},
		"a delay": func(s *shard, set setter) time.Time {
			s.setClocksBack(2 * hour)
			set(time.Time{}, hour)
			return s.now.Add(hour)
		},
		"a timer from before the offset": func(s *shard, set setter) time.Time {
			set(s.now.Add(hour), 0)
			s.setClocksBack(2 * hour)
			return s.now.Add(hour)
		},
		"the offset grows": func(s *shard, set setter) time.Time {
			set(s.setClocksBack(2*hour).Add(hour), 0)
			s.setClocksBack(3 * hour)
			return s.now.Add(108 * time.Minute)
		},
		"clocks at 1970 are corrected": func(s *shard, set setter) time.Time {
			s.setClocksBack(56 * year)
			set(s.now.Add(hour), 0)
			s.offset = clockoffset.Offset{}
			return s.now.Add(hour)
		},
		"they are corrected after the timer's time": func(s *shard, set setter) time.Time {
			began := s.now
			s.setClocksBack(56 * year)
			set(s.now.Add(time.Minute), 0)
			if early := s.runTimers(began.Add(10 * time.Minute)); early != nil {
				s.t.Error("the timer is early")
			}
			s.offset = clockoffset.Offset{}
			return began.Add(16 * time.Minute)
		},
	} {
		for kind, effects := range timerKinds {
			t.Run(name+"/"+kind, func(t *testing.T) {
				s := newShard(t)
				want := story(s, func(at time.Time, delay time.Duration) { s.mustTake(entries.Turn{Key: "a"}, effects(at, delay)) })

				delivered := s.runTimers(s.now.Add(year))
				if late := s.now.Sub(want); len(delivered) != 1 || late < 0 || late > time.Millisecond {
					t.Errorf("%q was delivered %v after its time", delivered, late)
				}
			})
		}
	}
}

// A program that reads its alarm and sets it again must not move it.
func TestAlarmsAreReadAsCalendarTime(t *testing.T) {
	s := newShard(t)
	calendar := s.setClocksBack(2 * time.Hour)
	s.mustTake(entries.Turn{Key: "a"}, timerKinds["alarm"](time.Time{}, 9*time.Minute))

	if got := s.view("a").Alarm.Sub(calendar); got != 10*time.Minute {
		t.Errorf("the alarm is %v after the turn's time, want the 10m that the slower clock takes", got)
	}
}

func TestMessagesKeepTheirOrderDuringAClockOffset(t *testing.T) {
	s := newShard(t)
	at := s.setClocksBack(2 * time.Hour).Add(time.Hour)
	send := func(body string, at time.Time) {
		s.mustTake(entries.Turn{Key: "a"}, entries.Effects{Send: []durablekeys.Message{{To: "b", JSON: []byte(body), At: at}}})
	}

	send("last", at.Add(time.Millisecond))
	var want []string
	for n := range 150 { // more than two batches
		want = append(want, fmt.Sprint(n))
		send(want[n], at)

		send("now", time.Time{})
		sent := s.now
		if got := s.runTimers(sent); !slices.Equal(got, []string{"now"}) {
			t.Fatalf("got %q, want the message without a time", got)
		}
		s.now = sent.Add(7 * time.Second)
	}

	var got []string
	for range 4 {
		got = append(got, s.runTimers(s.now.Add(time.Hour))...)
	}
	if want = append(want, "last"); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

// No delivery has moved the timer from its first check, as while messages are paused.
func TestAnOverdueTimerOvertakesNoEarlierMessage(t *testing.T) {
	s := newShard(t)
	send := func(m durablekeys.Message) {
		s.mustTake(entries.Turn{Key: "a"}, entries.Effects{Send: []durablekeys.Message{m}})
	}

	send(durablekeys.Message{To: "b", JSON: []byte("timer"), At: s.setClocksBack(2 * time.Hour).Add(10 * time.Minute)})
	s.now = s.now.Add(5 * time.Minute)
	send(durablekeys.Message{To: "b", JSON: []byte("earlier")})
	s.now = s.now.Add(10 * time.Minute)

	if got := s.runTimers(s.now); !slices.Equal(got, []string{"earlier", "timer"}) {
		t.Errorf("got %q", got)
	}
}
