package fsm_test

import (
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// TestRemovedNodesAreBounded: the newest 256 removed nodes are remembered, in
// whatever order their names are.
func TestRemovedNodesAreBounded(t *testing.T) {
	const kept = 256
	m := fsm.NewMachine()
	name := func(k int) string { return fmt.Sprintf("n%d", (k*37)%1000) }
	for k := range 2 * kept {
		applyNext(t, m, fsm.RemoveNode{Node: name(k), Process: 1})
	}
	s := m.State()
	if n := s.RemovedNodes.Len(); n != kept {
		t.Fatalf("%d removed nodes are remembered, want %d", n, kept)
	}
	for k := range 2 * kept {
		if got := s.NodeRemoved(name(k), 1); got != (k >= kept) {
			t.Errorf("removal %d of %d is remembered: %v", k, 2*kept, got)
		}
	}
}

// TestMissingNodesAreForgottenLast: removals by users do not push a missing node out of status.
func TestMissingNodesAreForgottenLast(t *testing.T) {
	m := fsm.NewMachine()
	applyNext(t, m, fsm.RemoveNode{Node: "dead", Process: 1, Dead: true})
	for k := range 300 {
		applyNext(t, m, fsm.RemoveNode{Node: fmt.Sprint("n", k), Process: 1})
	}

	if s := m.State(); !s.NodeMissing("dead") || s.RemovedNodes.Len() != 256 {
		t.Errorf("missing: %v, with %d rows", s.NodeMissing("dead"), s.RemovedNodes.Len())
	}
}

// TestDeadNodeIsMissing: a node that was removed as dead is missing until it is back or a user removes it.
func TestDeadNodeIsMissing(t *testing.T) {
	for what, end := range map[string]fsm.Command{
		"it is back":                    fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 6}},
		"a user removes it":             fsm.RemoveNode{Node: "n1"},
		"a user removes an old process": fsm.RemoveNode{Node: "n1", Process: 4},
	} {
		m := fsm.NewMachine()
		applyNext(t, m, fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 5}})
		applyNext(t, m, fsm.NodeDown{Node: "n1", Incarnation: 5, Term: 1})
		down, _ := m.State().Nodes.Get("n1")

		applyNext(t, m, fsm.RemoveNode{Node: "n1", Dead: true, Peer: "10.0.0.1:7701"})
		row, _ := m.State().RemovedNodes.Get("n1")
		if !row.Missing() || !row.DownSince.Equal(down.Since) || row.Peer != "10.0.0.1:7701" {
			t.Fatalf("the removed node is %+v, and was down since %s", row, down.Since)
		}

		applyNext(t, m, end)
		s := m.State()
		if s.NodeMissing("n1") {
			t.Errorf("%s: it is still missing", what)
		}
		if !s.Nodes.Has("n1") && !s.NodeRemoved("n1", 5) {
			t.Errorf("%s: its old process is no longer refused", what)
		}
	}
}

// TestARemovedNodeLeavesNoOrigin: what is known of the batches of a node goes
// with it.
func TestARemovedNodeLeavesNoOrigin(t *testing.T) {
	m := fsm.NewMachine()
	e := fsm.Entry{Time: start, Batch: fsm.BatchID{Node: "n1", Boot: 1, Seq: 1}, Commands: []fsm.Envelope{
		seal(t, fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 1}}),
	}}
	apply(t, m, []fsm.LogEntry{{Index: 1, Term: 1, Data: e.Encode()}})
	if !m.State().Origins.Has("n1") {
		t.Fatal("the batch is not remembered")
	}
	applyNext(t, m, fsm.RemoveNode{Node: "n1"})
	if m.State().Origins.Has("n1") {
		t.Error("the origin of a removed node is kept")
	}
}
