package canary_test

import (
	"testing"

	"github.com/pacelinehq/paceline/scaling/canary"
)

func TestDoubt(t *testing.T) {
	good, usual := traffic{requests: 20}, traffic{requests: 20, errors: 2}
	for name, c := range map[string]struct {
		phases []phase
		want   bool
	}{
		"equal":              {[]phase{{10, good, good}}, false},
		"no traffic":         {[]phase{{10, traffic{}, traffic{}}}, false},
		"the usual errors":   {[]phase{{10, usual, usual}}, false},
		"two errors":         {[]phase{{9, traffic{requests: 10}, traffic{requests: 10}}, {1, traffic{requests: 10, errors: 2}, traffic{requests: 10}}}, true},
		"hangs":              {[]phase{{10, traffic{}, good}}, true},
		"most requests hang": {[]phase{{10, traffic{requests: 5}, good}}, true},
		"the old one is out": {[]phase{{10, good, good}, {2, traffic{requests: 1}, traffic{}}}, false},
	} {
		if got, _ := play(c.phases); got.Doubtful != c.want {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

// At 100 requests a second of about 20 ms, two or three are in flight.
func TestDoubtOfRequestsInFlight(t *testing.T) {
	for _, c := range []struct {
		new, old int
		want     bool
	}{{new: 5}, {new: 20, want: true}, {new: 20, old: 10}} {
		_, proxy := play([]phase{{10, traffic{requests: 100}, traffic{requests: 100}}})
		proxy.AddInFlight(true, c.new)
		proxy.AddInFlight(false, c.old)

		sum := canary.Reading{Comparison: proxy.Comparison}
		sum.Add(proxy)
		if got := canary.Assess(&sum, "v7").Doubtful; got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
