package entries_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
)

func (s *shard) Count(from, to string) (count int) {
	for _, name := range s.names() {
		if from <= name && name < to {
			count++
		}
	}
	return count
}

// Bytes takes each entry for one byte.
func (s *shard) Bytes(from, to string) int { return s.Count(from, to) }

func (s *shard) ResidentBytes(from, to string) int { return s.Bytes(from, to) }

func TestCountTellsKeysFromEntries(t *testing.T) {
	s := newShard(t)
	s.mustTake(entries.Turn{Key: "values\xff"}, sets("1", "a", "b", "c"))
	s.must("soon", setAlarm(s.must("soon", readAll).Revision, durablekeys.AlarmChange{Delay: time.Second}))
	s.must("later", setAlarm(s.must("later", readAll).Revision, durablekeys.AlarmChange{Delay: time.Hour}))
	s.mustTake(entries.Turn{Key: "only sends"}, entries.Effects{Send: []durablekeys.Message{
		{To: "a", JSON: []byte("1")}, {To: "a", JSON: []byte("2")}, {To: "b", JSON: []byte("3"), Delay: time.Hour},
	}})

	// Both have cleanup, and the deleted one keeps its head until they are done.
	for _, key := range []string{"deleted", "repaired"} {
		s.mustTake(entries.Turn{Key: key}, sets("1", valueNames("old", 300)...))
	}
	s.mustRepair(durablekeys.Repair{Key: "deleted", Action: durablekeys.Delete})
	s.mustRepair(durablekeys.Repair{Key: "repaired", Action: durablekeys.Set, Values: sets("2", "new").Values})

	for wait, late := range map[time.Duration]int{durablekeys.LateAfter: 0, durablekeys.LateAfter + 2*time.Second: 1} {
		want := durablekeys.Counts{Keys: 4, Messages: 3, LateAlarms: late, Receipts: durablekeys.Size{Count: 2, Bytes: 2}, MessageBytes: 3}
		if got := entries.Count(s, s.now.Add(wait)); got != want {
			t.Errorf("after %s, the counts are %+v, want %+v", wait, got, want)
		}
	}
}
