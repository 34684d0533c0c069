package entries_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
)

// One key has most of the index, and the others' tasks are scattered in it.
func TestFindTasksSkipsTheTasksOfOtherKeys(t *testing.T) {
	for seed := range uint64(5) {
		s, random := newShard(t), rand.New(rand.NewPCG(seed, 0))
		for n := range 40 {
			key, count := "many", 5
			if n%4 == 0 {
				key, count = fmt.Sprint("{few}", random.IntN(3)), 1+random.IntN(3)
			}
			s.mustTake(entries.Turn{Key: key, Process: &entries.Process{}}, entries.Effects{Tasks: make([]durablekeys.Task, count)})
			s.now = s.now.Add(time.Second)
		}

		all, _ := entries.FindDue(s, entries.FirstTask, s.now, 1000)
		for _, key := range []string{"{few}0", "{few}1", "{few}2", "none"} {
			want := slices.DeleteFunc(slices.Clone(all), func(d entries.Due) bool { return d.Key != key })

			var got, due []entries.Due
			searches := 0
			for from := entries.FirstTask; from != "" && searches <= 2*len(want); searches++ {
				due, from = entries.FindTasks(s, key, from, s.now, 2)
				got = append(got, due...)
			}
			if !slices.Equal(got, want) {
				t.Errorf("seed %d: %d searches have found %d of the %d tasks of %s", seed, searches, len(got), len(want), key)
			}
		}
	}
}
