package slowness_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/slowness"
)

// phase is some rounds in which the stores 1, 2 and so on each take so many milliseconds; 0 for no write. Store 1 judges.
type phase struct {
	rounds int
	waits  []int
}

func rounds(count int, waits ...int) phase { return phase{count, waits} }

func TestJudge(t *testing.T) {
	slow3 := rounds(10, 1, 2, 300)
	for name, tc := range map[string]struct {
		phases []phase
		want   []uint64
	}{
		"a slow follower":                 {[]phase{rounds(7, 1, 2, 300)}, []uint64{3}},
		"not for six rounds":              {[]phase{rounds(20, 1, 2, 2), rounds(6, 1, 2, 300)}, nil},
		"nor in every other round":        {slices.Repeat([]phase{rounds(1, 1, 2, 2), rounds(1, 1, 2, 900)}, 20), nil},
		"with a write every eight rounds": {slices.Repeat([]phase{rounds(7), rounds(1, 1, 2, 300)}, 7), []uint64{3}},
		"the own disk":                    {[]phase{rounds(7, 300, 2)}, []uint64{1}},
		"100 ms count":                    {[]phase{rounds(10, 1, 1, 100)}, []uint64{3}},
		"99 ms do not":                    {[]phase{rounds(10, 1, 1, 99)}, nil},
		"three times as slow":             {[]phase{rounds(10, 100, 100, 300)}, nil},
		"all followers are far away":      {[]phase{rounds(10, 1, 300, 300)}, nil},
		"so is the only one":              {[]phase{rounds(10, 1, 300)}, nil},
		"two of five":                     {[]phase{rounds(10, 1, 2, 2, 300, 300)}, []uint64{4, 5}},
		"peers were fast only earlier":    {[]phase{rounds(10, 1, 2, 2), rounds(10, 300, 0, 300)}, nil},

		"three fast rounds do not clear it": {[]phase{slow3, rounds(3, 1, 2, 2)}, []uint64{3}},
		"seven do":                          {[]phase{slow3, rounds(7, 1, 2, 2)}, nil},
		"so do waits under 100 ms":          {[]phase{slow3, rounds(7, 1, 2, 99)}, nil},
		"and peers that become as slow":     {[]phase{slow3, rounds(7, 300, 300, 300)}, nil},
		"and a minute without writes":       {[]phase{slow3, rounds(60)}, nil},
		"but not the loss of its peers":     {[]phase{slow3, rounds(100, 1, 0, 300)}, []uint64{3}},
	} {
		t.Run(name, func(t *testing.T) {
			var judge slowness.Judge
			var slow map[uint64]time.Duration
			now := time.Unix(0, 0)
			for _, p := range tc.phases {
				for range p.rounds {
					for i, wait := range p.waits {
						if wait > 0 {
							judge.Note(uint64(i+1), time.Duration(wait)*time.Millisecond)
						}
					}
					now = now.Add(slowness.Round)
					slow = judge.EndRound(1, now)
				}
			}

			if got := slices.Sorted(maps.Keys(slow)); !slices.Equal(got, tc.want) {
				t.Errorf("the slow stores are %v; want %v", slow, tc.want)
			}
		})
	}
}
