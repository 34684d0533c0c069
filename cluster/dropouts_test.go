package cluster_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
)

func TestDropouts(t *testing.T) {
	type period struct{ from, until float64 } // in seconds

	for name, tc := range map[string]struct {
		silent    map[string][]period
		newTermAt float64
		want      []string
	}{
		"one follower is cut off twice":   {silent: map[string][]period{"n2": {{2, 6}, {8, 12}}}, want: []string{"n2", "n2"}},
		"two in turn":                     {silent: map[string][]period{"n2": {{2, 6}}, "n3": {{8, 12}}}, want: []string{"n2", "n3"}},
		"a short silence":                 {silent: map[string][]period{"n2": {{2, 4}}}},
		"one that does not end":           {silent: map[string][]period{"n2": {{2, 20}}}},
		"a follower that starts late":     {silent: map[string][]period{"n2": {{0, 6}}}},
		"the leader is cut off or paused": {silent: map[string][]period{"n2": {{2, 6}}, "n3": {{2, 6}}}},
		"the whole machine is busy":       {silent: map[string][]period{"n2": {{2, 6}}, "n3": {{3, 4.5}}}},
		"another leader in between":       {silent: map[string][]period{"n2": {{2, 6}}}, newTermAt: 4},
	} {
		t.Run(name, func(t *testing.T) {
			var d cluster.Dropouts
			var got []string
			start := time.Unix(1e9, 0)

			for at := time.Duration(0); at < 15*time.Second; at += 100 * time.Millisecond {
				term := uint64(1)
				if at.Seconds() >= tc.newTermAt {
					term = 3
				}

				for _, follower := range []string{"n2", "n3"} {
					isSilent := slices.ContainsFunc(tc.silent[follower], func(p period) bool { return at.Seconds() >= p.from && at.Seconds() < p.until })
					if !isSilent && d.Note(follower, term, start.Add(at)) {
						got = append(got, follower)
					}
				}
			}

			if !slices.Equal(got, tc.want) {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}
