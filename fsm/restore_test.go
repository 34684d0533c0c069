package fsm_test

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// restoreCommands are the commands that restore a small state, cut into more
// pieces than it needs.
func restoreCommands(s *fsm.State, pieces int) (list []fsm.Command) {
	var data []byte
	for cmd := range s.RestoreCommands() {
		switch c := cmd.(type) {
		case fsm.StageRestore:
			data = append(data, c.Data...)
		case fsm.CommitRestore:
			for k := range pieces {
				part := data[len(data)*k/pieces : len(data)*(k+1)/pieces]
				list = append(list, fsm.StageRestore{ID: c.ID, Number: k, Data: part})
			}
			c.Pieces = pieces
			list = append(list, c)
		}
	}
	return list
}

// foreign are the commands that restore a snapshot of another cluster, which
// has used the same names, revisions and slots for other things.
var foreign = func() []fsm.Command {
	m := fsm.NewMachine()
	t := &testing.T{}
	later := fsm.Entry{Time: start.Add(time.Hour)} // so that equal rows differ
	first := prelude(t)
	first.Index = 2
	apply(t, m, []fsm.LogEntry{{Index: 1, Term: 1, Data: later.Encode()}, first, entryOf(t, 3,
		fsm.RegisterNode{Node: fsm.Node{Name: "n9", Incarnation: 1, Drivers: []string{"process"}}},
		fsm.LaunchInstances{Group: "g1", Term: 1, Launches: []fsm.Launch{{ID: "i9", Node: "n9"}}},
		fsm.OnSessions(affinity.AssignSessions{Group: "g1", Keys: keysOf(key{15: 1}, key{15: 2}, key{15: 3})}),
		fsm.OnSessions(affinity.PutSessionData{Group: "g2", Session: "s1", Data: []byte("cart")}),
		fsm.PutTemplate{Template: fsm.Template{Name: "t1", Driver: "process", Command: "other"}},
	)})
	return append(restoreCommands(m.State(), 3), fsm.CancelRestore{})
}()

// checkRevisions: neither index, time nor revision goes back, and no revision
// of a row ever stands for two contents, whatever is restored.
func checkRevisions(t *rapid.T, before, s *fsm.State, contents map[string]string) {
	if s.Index() <= before.Index() || s.Time().Before(before.Time()) || s.Revision() < before.Revision() {
		t.Fatalf("index, time or revision has gone back at %d", s.Index())
	}
	note := func(key string, revision uint64, row any) {
		raw := marshal(t, row)
		key = fmt.Sprint(key, " at revision ", revision)
		if had, ok := contents[key]; ok && had != string(raw) {
			t.Fatalf("%s was %s and is %s", key, had, raw)
		}
		contents[key] = string(raw)
	}
	for name, g := range s.Groups.All() {
		note("group "+name, g.Revision, g)
	}
	for name, v := range s.Templates.All() {
		note("template "+name, v.Revision, v)
	}
	for id, i := range s.Instances.All() {
		note("instance "+id, i.Revision, i)
	}
	for id, d := range s.Sessions.Data.All() {
		note("session data "+id, d.Revision, d)
	}
}

// TestReplacedRestore: a restore that replaces an abandoned one takes one revision, as in all versions.
func TestReplacedRestore(t *testing.T) {
	first, _ := fsm.NewState().Suppose(start, fsm.StageRestore{ID: "a"})
	s, err := first.Suppose(start.Add(fsm.RestorePatience), fsm.StageRestore{ID: "b"})
	if err != nil || s.Revision() != 2 || s.Restoring().ID != "b" || first.Restoring().ID != "a" {
		t.Fatal(err, s)
	}
}
