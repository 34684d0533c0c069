package sim_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

func TestLastWriteWon(t *testing.T) {
	type writes = []sim.MultiWrite
	const unacknowledged = 0
	put := func(value string, revision uint64) sim.MultiWrite {
		return sim.MultiWrite{Value: value, Revision: revision}
	}
	deletion := func(revision uint64) sim.MultiWrite { return sim.MultiWrite{Revision: revision} }
	holds := func(value string, revision uint64) store.Value {
		return store.Value{Value: []byte(value), Revision: revision}
	}
	var absent store.Value

	for name, c := range map[string]struct {
		writes writes
		final  store.Value
		want   bool
	}{
		"the highest revision wins":       {writes{put("a", 2), put("b", 1)}, holds("a", 2), true},
		"a later deletion wins":           {writes{put("a", 1), deletion(2)}, absent, true},
		"a deletion wins a tie":           {writes{put("a", 1), deletion(1)}, absent, true},
		"a put wins a tie":                {writes{deletion(1), put("a", 1)}, holds("a", 1), true},
		"an unacknowledged deletion wins": {writes{put("a", 1), deletion(unacknowledged)}, absent, true},
		"an unacknowledged put wins":      {writes{put("a", 1), put("b", unacknowledged)}, holds("b", 2), true},
		"no write takes effect":           {writes{put("a", unacknowledged)}, absent, true},

		"an earlier put wins":                {writes{put("a", 1), put("b", 2)}, holds("a", 1), false},
		"an earlier deletion wins":           {writes{deletion(1), put("a", 2)}, absent, false},
		"an earlier unacknowledged put wins": {writes{put("a", unacknowledged), put("b", 2)}, holds("a", 1), false},
		"a deleted value returns":            {writes{put("a", 1), deletion(2)}, holds("a", 1), false},
		"an earlier put is applied again":    {writes{put("a", 1), put("b", 2)}, holds("a", 3), false},
		"the last put is applied again":      {writes{put("a", 1)}, holds("a", 3), false},
		"a key vanishes":                     {writes{put("a", 1), put("b", unacknowledged)}, absent, false},
		"nobody wrote the value":             {writes{put("a", 1)}, holds("b", 1), false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := sim.LastWriteWon(c.writes, c.final); got != c.want {
				t.Errorf("LastWriteWon = %v, want %v", got, c.want)
			}
		})
	}
}
