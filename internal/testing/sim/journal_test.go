package sim_test

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/internal/testing/sim"
)

// Index 1 is committed in term 7. Index 2 is written in term 7 too, but is committed only in term 9.
func TestJournalGuardsCommittedEntries(t *testing.T) {
	violation := []string{"I3 committed stays"}
	for name, c := range map[string]struct {
		index, term uint64
		want        []string
	}{
		"a follower catches up":                     {2, 7, nil},
		"a deposed leader lacks a later commit":     {2, 8, nil},
		"a deposed leader lacks an earlier commit":  {1, 8, violation},
		"the leader overwrites its own commit":      {2, 9, violation},
		"the next leader lacks the previous commit": {2, 10, violation},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			j := sim.NewJournal(func(check, _ string, _ ...any) { got = append(got, check) })
			j.Add("n1", &raft.Log{Index: 1, Term: 7})
			j.Commit(0, 1)
			j.Add("n1", &raft.Log{Index: 2, Term: 7})
			j.Add("n1", &raft.Log{Index: 3, Term: 9})
			j.Commit(0, 3)

			j.Add("n2", &raft.Log{Index: c.index, Term: c.term})

			if !slices.Equal(got, c.want) {
				t.Errorf("violations = %q, want %q", got, c.want)
			}
			committed, _ := j.Commit(0, 3)
			if term := committed[c.index-1].Term; term != 7 {
				t.Errorf("the committed entry has term %d, want 7", term)
			}
		})
	}
}
