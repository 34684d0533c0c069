package scaling_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestMachinesUseNoRoom(t *testing.T) {
	c := newCluster()
	c.must(t, fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 1, Drivers: []string{"process", fsm.DriverWebhook}, Resources: fsm.Resources{CPU: 1, MemoryMiB: 1024}}},
		fsm.PutTemplate{Template: fsm.Template{Name: "big", Driver: fsm.DriverWebhook, Resources: fsm.Resources{CPU: 64}, Networking: &fsm.Networking{Port: 80}}},
		fsm.PutGroup{Group: fsm.Group{Name: "big", Template: "big", MaxSize: 9}}, template("app", 0.5), group("web", 2, 0, 2),
		fsm.LaunchInstances{Group: "big", Term: 1, Launches: []fsm.Launch{{ID: "a", Node: "n1"}}})
	for _, name := range []string{"big", "web"} {
		if p := placeIn(t, c, name, 2, nil); p.Unplaced > 0 {
			t.Errorf("%s: %s", name, p.Reason)
		}
	}
}

func TestMachinesCountInTheirOwnZone(t *testing.T) {
	c := newCluster()
	for _, zone := range []string{"a", "b"} {
		c.must(t, fsm.RegisterNode{Node: fsm.Node{Name: zone + "1", Zone: zone, Incarnation: 1, Drivers: []string{fsm.DriverWebhook}}})
	}
	c.must(t, fsm.PutTemplate{Template: fsm.Template{Name: "app", Driver: fsm.DriverWebhook}}, group("web", 2, 0, 2),
		fsm.LaunchInstances{Group: "web", Term: 1, Launches: []fsm.Launch{{ID: "x", Node: "a1"}}},
		fsm.DrainNode{Node: "a1", Drain: true}, fsm.DrainNode{Node: "a1"})
	if got := placeIn(t, c, "web", 1, nil).Nodes; perNode(got)["b1"] != 1 {
		t.Errorf("the second machine goes to %v", got)
	}
}
