package httpapi_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestConditionEvents(t *testing.T) {
	a := newAPI(t)
	n, _ := a.cluster.State().Nodes.Get("n1")
	for _, list := range [][]fsm.NodeCondition{
		{{Type: fsm.ConditionDiskFull, Message: "no space"}},
		{{Type: fsm.ConditionDiskFull, Message: "only the message differs"}},
		nil,
	} {
		a.cluster.Must(fsm.RecordConditions{Node: "n1", Incarnation: n.Incarnation, Term: fsmtest.Term, Conditions: list})
	}

	events := recent(t, a, "?type=node", "node n1 no longer has disk_full")
	if got := typesOf(events); got != "node.condition_ended node.condition_began node.joined" {
		t.Fatalf("got %s", got)
	}
	if got := events[1].Message; got != "node n1 has disk_full: no space" {
		t.Errorf("got %q", got)
	}
}
