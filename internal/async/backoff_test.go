package async_test

import (
	"math"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

func TestBackoff(t *testing.T) {
	const longest = math.MaxInt64

	for _, c := range []struct {
		backoff async.Backoff
		want    []time.Duration
	}{
		{async.Backoff{First: 2, Max: 17}, []time.Duration{2, 4, 8, 16, 17, 17}},
		{async.Backoff{First: 2, Max: 8}, []time.Duration{2, 4, 8, 8}},
		{async.Backoff{First: 9, Max: 5}, []time.Duration{5, 5}},
		{async.Backoff{First: 1 << 61, Max: longest}, []time.Duration{1 << 61, 1 << 62, longest, longest}},
	} {
		var last time.Duration
		for i, want := range c.want {
			last = c.backoff.Next(last)
			if nth := c.backoff.Nth(i + 1); last != want || nth != want {
				t.Errorf("delay %d of %+v: Next returns %d and Nth %d, want %d", i+1, c.backoff, last, nth, want)
			}
		}

		if first, late := c.backoff.Nth(0), c.backoff.Nth(math.MaxInt); first != c.want[0] || late != c.backoff.Max {
			t.Errorf("%+v goes from %d to %d", c.backoff, first, late)
		}
	}
}

func TestJitter(t *testing.T) {
	seen := map[time.Duration]bool{}
	for range 1000 {
		seen[async.Jitter(4)] = true
	}

	if len(seen) != 4 || !seen[2] || !seen[5] {
		t.Errorf("got %v, want 2 to 5", seen)
	}
	if got := async.Jitter(0); got != 0 {
		t.Errorf("got %d for no delay", got)
	}
}
