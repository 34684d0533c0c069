package entries_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
)

func TestTurnsThatAFullStoreAccepts(t *testing.T) {
	const refused, upkeep, even, multiplying = "refused", "upkeep", "even", "multiplying"
	const request, message, alarm = "request", "message", "alarm"
	digits := func(n int) string { return strings.Repeat("1", n) }
	var nothing entries.Effects

	// The key has the value x, which takes 20 bytes with its name. The message takes 10.
	for _, c := range []struct {
		name, cause string
		values      entries.Effects
		sends       []int
		setsAlarm   bool
		response    int
		want        string
	}{
		{"deletes", request, sets("", "x"), nil, false, 100, upkeep},
		{"deletes with a large response", request, sets("", "x"), nil, false, 2000, refused},
		{"deletes and sends", request, sets("", "x"), []int{1}, false, 100, refused},
		{"changes nothing", request, nothing, nil, false, 100, refused},

		{"has a large response, which is not stored", message, nothing, nil, false, 2000, upkeep},
		{"credits a new value", message, sets(digits(10), "balance"), nil, false, 0, upkeep},
		{"adds a value and an alarm", message, sets(digits(10), "balance"), nil, true, 0, upkeep},
		{"adds a large value", message, sets(digits(42), "y"), nil, false, 0, refused},
		{"adds two values", message, sets("1", "y", "z"), nil, false, 0, refused},
		{"is replaced by its like", message, nothing, []int{10}, false, 0, even},
		{"is replaced by a larger one", message, nothing, []int{11}, false, 0, refused},
		{"is replaced by two small ones", message, nothing, []int{1, 1}, false, 0, refused},
		{"walks on and leaves an alarm", message, nothing, []int{10}, true, 0, refused},
		{"walks on and leaves a value", message, sets("1", "y"), []int{1}, false, 0, refused},
		{"walks on and leaves a byte", message, sets(digits(20), "x"), []int{10}, false, 0, refused},
		{"takes a value along", message, sets("", "x"), []int{30}, false, 0, even},
		{"sends a value too", message, sets("", "x"), []int{10, 20}, false, 0, multiplying},

		{"changes nothing", alarm, nothing, nil, false, 2000, upkeep},
		{"shrinks a value", alarm, sets("1", "x"), nil, false, 0, upkeep},
		{"grows a value", alarm, sets(digits(20), "x"), nil, false, 0, refused},
		{"sets itself again", alarm, nothing, nil, true, 0, even},
		{"sends a new message", alarm, nothing, []int{1}, false, 0, refused},
		{"sends a part of a value", alarm, sets("1", "x"), []int{18}, false, 0, multiplying},
		{"sends a part of a value, and sets itself again", alarm, sets("1", "x"), []int{18}, true, 0, refused},
	} {
		s := newShard(t)
		s.mustTake(entries.Turn{Key: "a"}, sets(digits(19), "x"))
		turn := entries.Turn{Key: "a", Cause: &entries.Receipt{Name: "c"}}
		switch c.cause {
		case message:
			turn.Cause = entries.Message{ID: "1", JSON: digits(10)}
		case alarm:
			turn.Cause = s.ringNewAlarm("a")
		}

		effects := c.values
		for _, size := range c.sends {
			effects.Send = append(effects.Send, durablekeys.Message{To: "b", JSON: []byte(digits(size))})
		}
		if c.setsAlarm {
			effects.Alarm = &durablekeys.AlarmChange{At: s.now.Add(time.Hour)}
		}
		_, err := s.take(turn, effects, digits(c.response))

		got := []string{refused, even, multiplying}[s.result.Exchange]
		if s.result.IsUpkeep {
			got = upkeep
		}
		if err != nil || got != c.want {
			t.Errorf("a turn of the %s that %s: %s, want %s; %v", c.cause, c.name, got, c.want, err)
		}
	}
}

func TestAnAlarmThatPublishesALargeValueIsNoUpkeep(t *testing.T) {
	s := newShard(t)
	s.mustTake(openingOf("ann"), entries.Effects{Accepts: true})
	s.mustTake(entries.Turn{Key: "a"}, sets(strings.Repeat("1", 5000), "x"))

	effects := sets("", "x")
	effects.Publish = []durablekeys.AddressedFrame{{Data: make([]byte, 5000)}}
	s.mustTake(entries.Turn{Key: "a", Cause: s.ringNewAlarm("a")}, effects)

	if s.result.IsUpkeep || s.result.Exchange != entries.EvenExchange {
		t.Errorf("it is upkeep: %v, and an exchange of kind %d", s.result.IsUpkeep, s.result.Exchange)
	}
}

func (s *shard) ringNewAlarm(key string) entries.RingingAlarm {
	s.t.Helper()
	s.mustTake(entries.Turn{Key: key}, entries.Effects{Alarm: &durablekeys.AlarmChange{At: s.now}})
	s.wait(time.Second)

	result, err := entries.Apply(s, entries.HeadName(key), &entries.Request{Op: entries.Ring}, s.now)
	if err != nil {
		s.t.Fatal(err)
	}
	details, err := entries.DecodeResponse(key, result.Response)
	if err != nil {
		s.t.Fatal(err)
	}
	return entries.RingingAlarm(details.Alarm.ID)
}
