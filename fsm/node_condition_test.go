package fsm_test

import (
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/fsm"
)

// goldenConditions is an entry with every command about nodes that are reachable but faulty.
func goldenConditions(t *testing.T, index uint64) fsm.LogEntry {
	full := fsm.NodeCondition{Type: fsm.ConditionDiskFull, Message: "no space left", Since: start}
	return entryOf(t, index, fsm.RaiseLevel{To: fsm.LevelOperations},
		fsm.RegisterNode{Node: fsm.Node{Name: "faulty", Incarnation: 1}},
		fsm.LaunchInstances{Group: "idle", Term: 1, Launches: []fsm.Launch{{ID: "01UNCLAIMED", Node: "faulty"}}},
		fsm.RecordConditions{Node: "faulty", Incarnation: 1, Term: 1, Conditions: []fsm.NodeCondition{full}},
		fsm.CancelLaunches{Instances: []string{"01UNCLAIMED"}, Cause: "not started", Term: 1})
}

func TestConditionsAreBounded(t *testing.T) {
	var list []fsm.NodeCondition
	for port := range 100 {
		list = append(list, fsm.NodeCondition{Type: fsm.ConditionPortNotOpen, Subject: strconv.Itoa(port)})
	}
	list = append(list, fsm.NodeCondition{Type: fsm.ConditionDiskFull, Message: "\x1b[2J\n" + strings.Repeat("é", 500)})

	got := fsm.NormalizeConditions(list)
	if len(got) != 32 || got[0].Type != fsm.ConditionDiskFull {
		t.Fatalf("got %d conditions, of which the first is %s", len(got), got[0].Type)
	}
	if text := got[0].Message; len(text) > 256 || !utf8.ValidString(text) || strings.ContainsAny(text, "\x1b\n") {
		t.Errorf("the message is %q", text)
	}
}
