package remote_test

import (
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/elapsed"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/routing/history"
)

func TestTheProxysOwnResponsesAreUnserved(t *testing.T) {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Node(fsm.Node{Name: "n1"})
	c.Must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand}})
	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 2, Desired: 2}})
	c.Run("web", "a", "n1", fsmtest.Address, fsm.Healthy)
	c.Run("web", "b", "n1", fsmtest.Address, fsm.Healthy)

	// Of the 10 failed attempts at a, 3 were retried at b.
	step := history.Step{
		Groups:    map[string]history.Flow{"web": {Requests: 32, Errors: 7}},
		Instances: map[string]history.Flow{"a": {Requests: 10, Errors: 10}, "b": {Requests: 5}},
	}
	sample := remote.SampleOf(step)
	remote.AddUnserved(sample, step, c.State())
	if got := sample.Groups["web"].Unserved; got != 20 {
		t.Errorf("%d requests are unserved, want 20", got)
	}
}

func TestASampleKeepsWholeGroupsAndTheSlowOnesFirst(t *testing.T) {
	byGroup := map[string]map[string]diagnosis.Flow{}
	for group := range 300 {
		parts := map[string]diagnosis.Flow{}
		for k := range 3 {
			parts[fmt.Sprint(group, "-", k)] = diagnosis.Flow{Requests: 9, Times: elapsed.Times{Count: 9, Quick: 9}}
		}
		byGroup[fmt.Sprint(group)] = parts
	}
	byGroup["99"]["99-0"] = diagnosis.Flow{Requests: 1, Times: elapsed.Times{Count: 1}}

	kept := remote.BoundParts(byGroup)
	if _, hasPeer := kept["99-2"]; len(kept) != 498 || !hasPeer {
		t.Errorf("%d parts are kept; the peer of the slow one: %t", len(kept), hasPeer)
	}
}
