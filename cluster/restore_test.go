package cluster_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// restoredTemplates are in the snapshot of bigSnapshot; they take 3 pieces, or 8.
var restoredTemplates = form(6, 20)

func bigSnapshot(t testing.TB) []byte {
	t.Helper()
	c := fsmtest.New()
	for k := range restoredTemplates {
		c.Must(fsm.PutTemplate{Template: fsm.Template{
			Name: fmt.Sprintf("restored-%d", k), Driver: "process", Command: "@sample",
			Args: []string{strings.Repeat("a", 4000), strings.Repeat("b", 4000)}, Environment: environment(90_000),
		}})
	}
	var b bytes.Buffer
	must(t, c.State().WriteSnapshot(&b))
	return b.Bytes()
}

func environment(size int) map[string]string {
	env := map[string]string{}
	for k := 0; size > 0; k++ {
		n := min(size, 4000)
		env[fmt.Sprintf("V%d", k)] = strings.Repeat("v", n)
		size -= n
	}
	return env
}

// restoring waits until a node has so many pieces of a restore, or the state
// that they make.
func (f *fleet) restoring(n *node, pieces int) {
	f.t.Helper()
	f.until("the restore has enough pieces", func() bool {
		s := n.State()
		return s.Templates.Has("restored-0") || s.Restoring() != nil && s.Restoring().Pieces >= pieces
	})
}

// TestLeaderDiesWhileRestoring kills the leader at several points of a restore.
// It comes back, all have the old state or the new one, and writes go on. A
// restore that another node was asked for is finished under the next leader.
func TestLeaderDiesWhileRestoring(t *testing.T) {
	snapshot := bigSnapshot(t)
	eachStore(t, func(t *testing.T, store option) {
		f := running(t, 3, store)
		for round, pieces := range form([]int{2, 3}, []int{1, 4, 8, 9}) {
			old := fmt.Sprintf("old-%d", round)
			leader, other := f.leader(), f.followers()[round%2]
			mustPut(t, leader.Cluster, old)
			done := make(chan error, 1)
			go func() { done <- other.RestoreSnapshot(within(t), bytes.NewReader(snapshot), "") }()
			f.restoring(leader, pieces)
			f.kill(leader)
			if err := <-done; err != nil {
				t.Errorf("the restore did not survive the leader, which had %d pieces: %v", pieces, err)
			}
			f.start(leader)
			f.settled()
			same(t, f)
			for _, n := range f.nodes {
				if s := n.State(); s.Templates.Len() != restoredTemplates || s.Templates.Has(old) || s.Restoring() != nil {
					t.Errorf("%s has %d templates; %s is there: %v", n.name, s.Templates.Len(), old, s.Templates.Has(old))
				}
			}
			mustPut(t, leader.Cluster, "after")
			mustPropose(t, leader.Cluster, fsm.DeleteTemplate{Template: "after"})
			mustPropose(t, leader.Cluster, fsm.DeleteTemplate{Template: "restored-0"}) // so that the next restore shows
		}
	})
}

// TestInterruptedRestore kills the leader, which was asked for the restore. The
// state stays as it was, the pieces go, and the next restore succeeds.
func TestInterruptedRestore(t *testing.T) { virtual(t, testInterruptedRestore) }

func testInterruptedRestore(t *testing.T) {
	snapshot := bigSnapshot(t)
	content, err := fsm.ReadSnapshot(bytes.NewReader(snapshot))
	must(t, err)
	f := running(t, 3)
	asked, other := f.leader(), f.followers()[0]
	mustPut(t, asked.Cluster, "old")
	for cmd := range content.RestoreCommands() {
		mustPropose(t, asked.Cluster, cmd)
		if asked.State().Restoring().Pieces == 2 {
			break
		}
	}
	f.kill(asked)
	f.start(asked)
	f.settled()
	same(t, f)
	if s := asked.State(); !s.Templates.Has("old") || s.Templates.Has("restored-0") {
		t.Error("an interrupted restore has changed the state")
	}
	if err := other.RestoreSnapshot(within(t), bytes.NewReader(snapshot), ""); fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("a second restore at the same time: %v", err)
	}
	f.eventually("the pieces are dropped", func() error {
		if r := other.State().Restoring(); r != nil {
			return fmt.Errorf("%d pieces are staged", r.Pieces)
		}
		return nil
	})
	if err := other.RestoreSnapshot(within(t), bytes.NewReader(snapshot), ""); err != nil {
		t.Error(err)
	}
	same(t, f)
}

// TestRestoreRepeated: a restore that is sent again under the same request id
// does not undo the writes that came after it.
func TestRestoreRepeated(t *testing.T) {
	snapshot := bigSnapshot(t)
	f := running(t, 1)
	n := f.nodes[0]
	ctx := fsm.WithRequestID(within(t), "once")
	for _, name := range []string{"first", "second"} {
		must(t, n.RestoreSnapshot(ctx, bytes.NewReader(snapshot), ""))
		mustPut(t, n.Cluster, name)
	}
	if s := n.State(); !s.Templates.Has("first") || !s.Templates.Has("restored-0") || s.Restoring() != nil {
		t.Errorf("%d templates, restoring %+v", s.Templates.Len(), s.Restoring())
	}
}

// BenchmarkRestore restores 100 MB in 100,000 rows, and tells how long other
// writes had to wait meanwhile.
func BenchmarkRestore(b *testing.B) {
	c := fsmtest.New()
	for range 1000 {
		var list []fsm.Command
		for k := range 100 {
			list = append(list, fsm.PutTemplate{Template: fsm.Template{
				Name: fmt.Sprintf("t%d", c.State().Templates.Len()+k), Driver: "process", Command: "@sample", Environment: environment(880),
			}})
		}
		c.Must(list...)
	}
	var snapshot bytes.Buffer
	must(b, c.State().WriteSnapshot(&snapshot))
	f := running(b, 3)
	b.SetBytes(int64(snapshot.Len()))
	worst := time.Duration(0)
	b.ResetTimer()
	for range b.N {
		done := make(chan error, 1)
		go func() {
			done <- f.nodes[0].RestoreSnapshot(context.Background(), bytes.NewReader(snapshot.Bytes()), "")
		}()
		for restored := false; !restored; {
			select {
			case err := <-done:
				if restored = true; err != nil {
					b.Fatal(err)
				}
			default:
				begin := time.Now()
				mustPut(b, f.nodes[1].Cluster, "beside")
				worst = max(worst, time.Since(begin))
			}
		}
	}
	b.ReportMetric(float64(worst.Milliseconds()), "worst-write-ms")
}
