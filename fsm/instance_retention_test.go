package fsm_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// goldenRetention is an entry in which a node stops, and its instance ceases to respond.
func goldenRetention(t *testing.T, index uint64) fsm.LogEntry {
	const name = "restarting"
	return entryOf(t, index, registration(name, 1),
		fsm.NodeStopping{Node: name, Incarnation: 1, Grace: fsm.Duration(time.Minute)},
		fsm.NodeDown{Node: name, Incarnation: 1, Responding: &[]string{"01J", "01K"}, Term: 1},
		fsm.EndRetention{Node: name, Incarnation: 1, Instances: []string{"01J"}, Term: 1})
}

// withServingInstance returns a cluster of n1 and n2 whose group web is at its maximum, with instance i1 on n1.
func withServingInstance(update fsm.Update) *fsmtest.Cluster {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelSafeguards}, registration("n1", 1), registration("n2", 1),
		fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand}},
		fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MinSize: 1, MaxSize: 1, Desired: 1, Update: update}},
		launchOf("i1", "n1"), reportOfFirst(fsm.Starting, ""), reportOfFirst(fsm.Running, fsm.Healthy))
	return c
}

func registration(name string, incarnation uint64) fsm.Command {
	return fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: incarnation, Drivers: []string{"process"}}}
}

func launchOf(id, node string) fsm.Command {
	return fsm.LaunchInstances{Group: "web", Launches: []fsm.Launch{{ID: id, Node: node}}, Term: fsmtest.Term}
}

func reportOfFirst(state fsm.InstanceState, health fsm.Health) fsm.Command {
	report := fsm.InstanceReport{ID: "i1", State: state, Health: health, Address: "10.0.0.1:80"}
	return fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{report}}
}

func TestRetention(t *testing.T) {
	type steps = []fsm.Command
	down := fsm.NodeDown{Node: "n1", Incarnation: 1, Responding: &[]string{"i9", "i1"}, Term: fsmtest.Term}
	silent := fsm.EndRetention{Node: "n1", Incarnation: 1, Instances: []string{"i1"}, Term: fsmtest.Term}
	owned := fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Owners: "web", Shards: 4}}
	otherDown := fsm.NodeDown{Node: "n2", Incarnation: 1, Term: fsmtest.Term}

	for name, test := range map[string]struct {
		update     fsm.Update
		steps      steps
		want       fsm.InstanceState
		isRetained bool
	}{
		"it responds":                 {steps: steps{down}, want: fsm.Running, isRetained: true},
		"its replacement starts":      {steps: steps{down, launchOf("i2", "n2")}, want: fsm.Running, isRetained: true},
		"it does not respond":         {steps: steps{fsm.NodeDown{Node: "n1", Incarnation: 1, Term: fsmtest.Term}}, want: fsm.Lost},
		"it stops responding":         {steps: steps{down, silent}, want: fsm.Lost},
		"it is never revived":         {steps: steps{down, silent, down, registration("n1", 2)}, want: fsm.Lost},
		"it is stopped":               {steps: steps{down, fsm.StopInstances{Instances: []string{"i1"}}}, want: fsm.Lost},
		"its node returns":            {steps: steps{down, registration("n1", 2)}, want: fsm.Running},
		"its node is removed":         {steps: steps{down, fsm.RemoveNode{Node: "n1"}}, want: fsm.Lost},
		"it was unhealthy":            {steps: steps{reportOfFirst(fsm.Running, fsm.Unhealthy), down}, want: fsm.Lost},
		"it owns shards":              {steps: steps{owned, down}, want: fsm.Lost},
		"it comes to own shards":      {steps: steps{down, owned}, want: fsm.Lost},
		"it stops first":              {update: fsm.Update{MaxSurge: new(0), MaxUnavailable: 1}, steps: steps{down}, want: fsm.Lost},
		"nothing could replace it":    {steps: steps{otherDown, down, silent}, want: fsm.Running},
		"a node can replace it again": {steps: steps{otherDown, down, registration("n2", 2)}, want: fsm.Running, isRetained: true},
	} {
		t.Run(name, func(t *testing.T) {
			c := withServingInstance(test.update)
			for _, step := range test.steps {
				c.Must(step)
			}

			i, _ := c.State().Instances.Get("i1")
			if isRetained := c.State().IsRetained(i); i.State != test.want || isRetained != test.isRetained {
				t.Errorf("it is %s, retained: %t; want %s, %t", i.State, isRetained, test.want, test.isRetained)
			}
		})
	}
}

func TestLateEndOfRetentionIsRefused(t *testing.T) {
	c := withServingInstance(fsm.Update{})
	c.Must(fsm.NodeDown{Node: "n1", Incarnation: 1, Responding: &[]string{"i1"}, Term: fsmtest.Term}, registration("n1", 1))

	_, err := c.Propose(t.Context(), fsm.EndRetention{Node: "n1", Incarnation: 1, Instances: []string{"i1"}, Term: fsmtest.Term})
	if fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("got %v, want a conflict", err)
	}
}

func TestRestartGraceLastsUntilTheNodeRegisters(t *testing.T) {
	c := withServingInstance(fsm.Update{})
	c.Must(fsm.NodeStopping{Node: "n1", Incarnation: 1, Grace: fsm.Duration(time.Minute)})
	want := c.State().Time().Add(time.Minute)

	c.Must(fsm.NodeDown{Node: "n1", Incarnation: 1, Term: fsmtest.Term})
	if n, _ := c.State().Nodes.Get("n1"); !n.GraceUntil.Equal(want) {
		t.Errorf("the grace ends at %s, want %s", n.GraceUntil, want)
	}

	c.Must(registration("n1", 2))
	if n, _ := c.State().Nodes.Get("n1"); !n.GraceUntil.IsZero() {
		t.Errorf("the grace still ends at %s", n.GraceUntil)
	}
}

func TestServingNodeGetsItsGraceAndIsNotAvoided(t *testing.T) {
	c := withServingInstance(fsm.Update{})
	c.Must(fsm.NodeStopping{Node: "n1", Incarnation: 1, Grace: fsm.Duration(time.Minute), Serving: true})

	want := c.State().Time().Add(time.Minute)
	if n, _ := c.State().Nodes.Get("n1"); n.Stopping || !n.GraceUntil.Equal(want) {
		t.Errorf("stopping is %t and the grace ends at %s, want false and %s", n.Stopping, n.GraceUntil, want)
	}
}

func TestSurgeForAnUnhealthyInstance(t *testing.T) {
	c := withServingInstance(fsm.Update{})
	isAllowed := func(id string) bool {
		_, err := c.Propose(t.Context(), launchOf(id, "n2"))
		return err == nil
	}

	if isAllowed("i2") {
		t.Fatal("a healthy group has exceeded its maximum")
	}
	c.Must(reportOfFirst(fsm.Running, fsm.Unhealthy))
	if !isAllowed("i2") || isAllowed("i3") {
		t.Error("want exactly one launch above the maximum")
	}
}
