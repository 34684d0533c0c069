package fsm_test

import (
	"fmt"
	"maps"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// stickyGroup returns a cluster whose group "web" has the instances i1, i2 and i3 on the nodes n1, n2 and n3.
func stickyGroup(level int) *fsmtest.Cluster {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level})
	c.Group("web", &fsm.Service{Stickiness: fsm.Stickiness{Strategy: fsm.StickyTable}})
	for _, n := range []string{"1", "2", "3"} {
		c.Node(fsm.Node{Name: "n" + n, Incarnation: 1})
		c.Run("web", "i"+n, "n"+n, fsmtest.Address, fsm.Healthy)
	}
	return c
}

// assignSessions assigns the sessions with the numbers from first on, and counts them by instance.
func assignSessions(c *fsmtest.Cluster, first, n int) map[string]int {
	assign := affinity.AssignSessions{Group: "web"}
	for k := range n {
		key := affinity.KeyOf(fmt.Sprint(first + k))
		assign.Keys = append(assign.Keys, key[:]...)
	}

	counts := map[string]int{}
	for _, a := range c.Must(fsm.OnSessions(assign)).Value.([]affinity.Assignment) {
		counts[a.Instance]++
	}
	return counts
}

func TestSessionsAvoidOutgoingInstances(t *testing.T) {
	drain := func(nodes ...string) func(*fsmtest.Cluster) {
		return func(c *fsmtest.Cluster) {
			for _, node := range nodes {
				c.Must(fsm.DrainNode{Node: node, Drain: true})
			}
		}
	}
	restart := func(c *fsmtest.Cluster) {
		c.Must(fsm.RestartGroup{Group: "web"})
		c.Run("web", "i4", "n1", fsmtest.Address, fsm.Healthy)
	}
	pause := func(c *fsmtest.Cluster) {
		restart(c)
		c.Must(fsm.PauseRollout{Group: "web"})
	}
	type counts = map[string]int

	for name, test := range map[string]struct {
		level  int
		change func(*fsmtest.Cluster)
		want   counts
	}{
		"a drain":             {fsm.LevelApplications, drain("n1"), counts{"i2": 9, "i3": 9}},
		"a drain of all":      {fsm.LevelApplications, drain("n1", "n2", "n3"), counts{"i1": 6, "i2": 6, "i3": 6}},
		"a drain at level 12": {fsm.LevelSafeguards, drain("n1"), counts{"i1": 6, "i2": 6, "i3": 6}},
		"a rollout":           {fsm.LevelApplications, restart, counts{"i4": 18}},
		"a paused rollout":    {fsm.LevelApplications, pause, counts{"i1": 4, "i2": 4, "i3": 4, "i4": 6}},
	} {
		c := stickyGroup(test.level)
		assignSessions(c, 0, 6) // the set now has a cached status
		test.change(c)
		if got := assignSessions(c, 6, 18); !maps.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}

func TestMovedSessionsAvoidOutgoingInstances(t *testing.T) {
	c := stickyGroup(fsm.LevelApplications)
	assignSessions(c, 0, 30)
	c.Must(fsm.DrainNode{Node: "n2", Drain: true})
	c.Report("i1", fsm.Failed, "")
	c.Must(fsm.OnSessions(affinity.RehomeSessions{Group: "web"}))

	if got := assignSessions(c, 0, 30); !maps.Equal(got, map[string]int{"i2": 10, "i3": 20}) {
		t.Errorf("got %v", got)
	}
}

func TestTheFirstNewInstanceIsNotFloodedWithSessions(t *testing.T) {
	c := stickyGroup(fsm.LevelApplications)
	c.Must(fsm.RestartGroup{Group: "web"})
	c.Run("web", "i4", "n1", fsmtest.Address, fsm.Healthy)

	if got := assignSessions(c, 0, 1000); got["i4"] < 490 || got["i4"] > 510 {
		t.Errorf("got %v, want twice the mean on i4", got)
	}
}
