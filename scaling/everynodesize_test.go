package scaling_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// everyNodeCluster has a group logs on the nodes n1 and n2, which have the label role=worker, and not on n3.
func everyNodeCluster() (*fsmtest.Cluster, fsm.Group) {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Must(nodeWithRole("n1", "worker"), nodeWithRole("n2", "worker"), nodeWithRole("n3", "db"))

	g := fsm.Group{Name: "logs", Template: "logs", MinSize: 7, EveryNode: true, NodeLabels: map[string]string{"role": "worker"}}
	c.Must(fsm.PutTemplate{Template: fsm.Template{Name: "logs", Driver: "process", Command: fsm.SampleCommand}}, fsm.PutGroup{Group: g})
	return c, g
}

func nodeWithRole(name, role string) fsm.RegisterNode {
	return fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: 1, Drivers: []string{"process"}, Labels: map[string]string{"role": role}}}
}

func TestEveryNodeSize(t *testing.T) {
	c, g := everyNodeCluster()
	first := c.State().LastRollout("logs")
	c.Must(fsm.AdvanceRollout{Group: "logs", Revision: first.Revision, Term: fsmtest.Term, State: fsm.RolloutSucceeded})
	withoutDriver := nodeWithRole("n4", "worker")
	withoutDriver.Node.Drivers = nil

	for k, step := range []struct {
		command fsm.Command
		size    int
	}{
		{fsm.PutGroup{Group: g}, 2},
		{nodeWithRole("n3", "worker"), 3},
		{withoutDriver, 3},
		{fsm.DrainNode{Node: "n1", Drain: true}, 2},
		{fsm.NodeDown{Node: "n2", Incarnation: 1, Term: fsmtest.Term}, 1},
		{fsm.DrainNode{Node: "n1"}, 2},
		{fsm.PutTemplate{Template: fsm.Template{Name: "logs", Driver: "docker", Image: "shipper"}}, 2},
		{fsm.PutGroup{Group: g}, 2}, // no node has the new driver, but the old version must go on
		{fsm.DrainNode{Node: "n1", Drain: true}, 1},
	} {
		c.Must(step.command)
		got, _ := c.State().Groups.Get("logs")
		if got.MinSize != step.size || got.MaxSize != step.size || got.Desired != step.size {
			t.Errorf("step %d: min %d, max %d, desired %d; want %d", k, got.MinSize, got.MaxSize, got.Desired, step.size)
		}
	}

	exported := c.State().Export(fsm.Ref{Kind: fsm.KindGroup, Name: "logs"})
	if exported["minSize"] != nil || exported["maxSize"] != nil || exported["desired"] != nil {
		t.Errorf("the export has a size: %v", exported)
	}
}

func TestEveryNodeRefusals(t *testing.T) {
	c, g := everyNodeCluster()
	cpu := func(group string) fsm.Policy {
		return fsm.Policy{Group: group, Name: "cpu", Type: "target", Metric: "cpu", Target: 60}
	}
	changed := func(change func(*fsm.Group)) fsm.PutGroup {
		put := fsm.PutGroup{Group: g}
		change(&put.Group)
		return put
	}
	launch := func(id string) fsm.Command {
		return fsm.LaunchInstances{Group: "logs", Term: fsmtest.Term, Launches: []fsm.Launch{{ID: id, Node: "n1"}}}
	}
	c.Must(launch("first"), fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "logs", MaxSize: 5}}, fsm.PutPolicy{Policy: cpu("web")})

	for _, refusal := range []struct {
		command fsm.Command
		want    string
	}{
		{fsm.SetDesired{Group: "logs", To: 2}, "cannot be scaled"},
		{fsm.PutPolicy{Policy: cpu("logs")}, "cannot be scaled"},
		{fsm.PutGroup{Group: g, Policies: []fsm.Policy{cpu("logs")}}, "cannot be scaled"},
		{changed(func(g *fsm.Group) { g.Name = "web" }), "while it has scaling policies"},
		{changed(func(g *fsm.Group) { g.Update.BlueGreen = true }), "update.blueGreen cannot be used with everyNode"},
		{changed(func(g *fsm.Group) { g.Update.Canary = []int{10} }), "update.canary cannot be used with everyNode"},
		{changed(func(g *fsm.Group) { g.NodeLabels = map[string]string{"": "x"} }), "nodeLabels has a key of 0 bytes"},
		{changed(func(g *fsm.Group) { g.NodeLabels = map[string]string{"role": "wroker"} }), "would stop all its instances"},
		{changed(func(g *fsm.Group) { g.Zones = []string{"nowhere"} }), "would stop all its instances"},
		{launch("second"), "already has an instance on node n1"},
	} {
		_, err := c.Propose(t.Context(), refusal.command)
		if err == nil || !strings.Contains(err.Error(), refusal.want) {
			t.Errorf("%s: %v, want %q", refusal.command.Name(), err, refusal.want)
		}
	}
}
