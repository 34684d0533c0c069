package clockoffset_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/clockoffset"
)

var now = time.UnixMilli(1_800_000_000_000).UTC()

func TestRevise(t *testing.T) {
	const hour, second = time.Hour, time.Second
	recorded := clockoffset.Offset{}.Revise(now, hour)
	for name, c := range map[string]struct {
		was          clockoffset.Offset
		later, ahead time.Duration
		want         time.Duration
		isKept       bool
	}{
		"usual skew":          {ahead: 2 * second, isKept: true},
		"a new offset":        {ahead: hour, want: hour + 2*second},
		"clocks at 1970":      {ahead: 57 * 365 * 24 * hour, want: 57*365*24*hour + 2*second},
		"as predicted":        {was: recorded, later: 90 * second, ahead: hour - 10*second, want: hour - 8*second, isKept: true},
		"time with no leader": {was: recorded, later: 90 * second, ahead: hour, want: hour + 2*second},
		"an outage":           {was: recorded, ahead: hour / 2, want: hour/2 + 2*second},
		"repaired clocks":     {was: recorded},
		"its end":             {was: recorded, later: 10 * hour, isKept: true},
	} {
		at := now.Add(c.later)
		is := c.was.Revise(at, c.ahead)
		if got := at.Sub(is.Calendar(at)); got != c.want || (is == c.was) != c.isKept {
			t.Errorf("%s: got %+v, which is %v ahead; want %v, kept: %v", name, is, got, c.want, c.isKept)
		}
	}
}

// Each timer's checks lead to the moment at which the calendar reaches it, and are few.
func TestChecksEndOnTime(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	draw := func() time.Duration { return time.Duration(random.Int64N(1<<random.IntN(41))+1) * time.Millisecond }
	for range 10_000 {
		o := clockoffset.Offset{}.Revise(now, draw())
		calendar := o.Calendar(now).Add(draw())

		at := now
		for checks := 0; o.Calendar(at).Before(calendar); checks++ {
			next := o.NextCheck(calendar, at)
			if !next.After(at) || checks > 30 {
				t.Fatalf("%+v, timer at %v: check %d at %v leads to %v", o, calendar, checks, at, next)
			}
			at = next
		}

		if late := o.Calendar(at).Sub(calendar); late > 2*time.Millisecond {
			t.Fatalf("%+v: the timer at %v is late by %v", o, calendar, late)
		}
	}
}
