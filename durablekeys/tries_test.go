package durablekeys_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

func TestWhatFollowsAFailure(t *testing.T) {
	type tries = durablekeys.Tries
	type outcome = durablekeys.Outcome
	const second, minute, hour = time.Second, time.Minute, time.Hour

	for name, c := range map[string]struct {
		tries       tries
		outcome     outcome
		least, most time.Duration
		used        int
	}{
		"the first":                  {tries{}, outcome{}, second / 2, 3 * second / 2, 0},
		"the twentieth":              {tries{Failures: 19}, outcome{}, minute / 2, 3 * minute / 2, 0},
		"an attempt":                 {tries{Failures: 1, Used: 1}, outcome{Attempts: 3}, second, 3 * second, 2},
		"the last attempt":           {tries{Failures: 2, Used: 2}, outcome{Attempts: 3, RetryAfter: hour}, 0, 0, 3},
		"an excused last attempt":    {tries{Failures: 2, Used: 2}, outcome{Attempts: 3, IsExcused: true}, 2 * second, 6 * second, 2},
		"the longest pause":          {tries{Failures: 19}, outcome{Attempts: 99, MaxPause: hour}, hour / 2, hour, 1},
		"a short longest pause":      {tries{}, outcome{Attempts: 99, MaxPause: second / 10}, second / 20, second / 10, 1},
		"no attempt pauses long":     {tries{Failures: 19}, outcome{Attempts: 99, MaxPause: hour, IsExcused: true}, minute / 2, 3 * minute / 2, 0},
		"no attempt repeats at once": {tries{}, outcome{Attempts: 99, MaxPause: time.Millisecond, IsExcused: true}, second / 2, second, 0},
		"a later try":                {tries{}, outcome{Attempts: 99, MaxPause: second, RetryAfter: 100 * second}, 100 * second, 110 * second, 1},
		"a reply hurries no retry":   {tries{Failures: 19}, outcome{Attempts: 99, RetryAfter: second}, minute / 2, 3 * minute / 2, 1},
	} {
		least, most := c.tries.Next(c.outcome, 0), c.tries.Next(c.outcome, 1)
		after := c.tries.After(least)
		if least.RetryIn != c.least || most.RetryIn.Round(time.Millisecond) != c.most || after.Used != c.used || after.Failures != c.tries.Failures+1 {
			t.Errorf("%s: the pause is from %s to %s, and the record %+v", name, least.RetryIn, most.RetryIn, after)
		}
	}
}

func TestTheDefaultAttemptsOutlastFourMinutesWithTheShortestPauses(t *testing.T) {
	for random, want := range map[float64]time.Duration{0: 271500 * time.Millisecond, 0.5: 543 * time.Second} {
		var tries durablekeys.Tries
		var total time.Duration
		for range durablekeys.DefaultTaskAttempts {
			f := tries.Next(durablekeys.Outcome{Status: 503, Attempts: durablekeys.DefaultTaskAttempts}, random)
			tries = tries.After(f)
			total += f.RetryIn
		}
		if total != want {
			t.Errorf("with the jitter %v, the pauses take %s, want %s", random, total, want)
		}
	}
}
