package entries_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
)

func TestAWalkThroughBacklogsTakesBoundedSteps(t *testing.T) {
	const keys = 10_000
	s := newShard(t)
	for n := range keys {
		s.Put(fmt.Sprintf("n{%05d}", n), "\x02\x07")
	}

	found, steps := 0, 0
	for after, hasMore := "", true; hasMore && steps < 100; steps++ {
		asked := &entries.Request{Op: entries.ListBacklogs, Walk: &entries.Walk{Keys: durablekeys.KeyRange{After: after}}, Query: durablekeys.Query{Limit: math.MaxInt32}}
		r, err := entries.DecodeRequest(asked.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		result, err := entries.Apply(s, entries.HeadName("1"), r, s.now)
		if err != nil {
			t.Fatal(err)
		}

		var rows []durablekeys.Backlog
		if rows, hasMore, err = entries.DecodeBacklogs(result.Response); err != nil {
			t.Fatal(err)
		}
		for _, row := range rows {
			if want := (durablekeys.Backlog{Key: fmt.Sprintf("%05d", found), Count: 2, Bytes: 7}); row != want {
				t.Fatalf("the walk has %+v, want %+v", row, want)
			}
			after = row.Key
			found++
		}
	}
	if found != keys || steps != 3 {
		t.Errorf("the walk has found %d keys in %d steps", found, steps)
	}
}
