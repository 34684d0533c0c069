package repair_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/instance/repair"
)

// deployed returns a cluster whose group web has finished its first rollout.
func deployed(g fsm.Group) *fsmtest.Cluster {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Node(fsm.Node{Name: "n1"})
	c.Template()

	g.Name, g.Template = "web", "web"
	c.Must(fsm.PutGroup{Group: g})
	succeed(c)
	return c
}

func succeed(c *fsmtest.Cluster) {
	r := c.State().ActiveRollout("web")
	if r == nil {
		return
	}
	c.Must(fsm.AdvanceRollout{Group: "web", Term: fsmtest.Term, Revision: r.Revision, State: fsm.RolloutSucceeded})
}

func TestPausesDoubleAndAreForgotten(t *testing.T) {
	c := deployed(fsm.Group{MaxSize: 20})
	now := time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)
	c.Clock = func() time.Time { return now }

	for k, minutes := range []time.Duration{0, 2, 4, 8, 16, 32, 64, 64} {
		count, at := repair.Next(c.State(), "web", now)
		if count != k+1 || at.Sub(now) != minutes*time.Minute {
			t.Fatalf("repair %d comes after %s, want repair %d after %d minutes", count, at.Sub(now), k+1, minutes)
		}

		now = at
		c.Must(fsm.LaunchInstances{Group: "web", Term: fsmtest.Term, Repair: count, Launches: []fsm.Launch{{ID: fmt.Sprint("i", k), Node: "n1"}}})
	}

	now = now.Add(70 * time.Minute)
	if count, at := repair.Next(c.State(), "web", now); count != 1 || at.After(now) {
		t.Errorf("after a quiet time, repair %d comes at %s", count, at)
	}
}

func TestObstacles(t *testing.T) {
	watched := deployed(fsm.Group{MaxSize: 3, MinSize: 1, Desired: 1})
	watched.Must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand, Args: []string{"2"}}})
	watched.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 3, MinSize: 1, Desired: 1}})
	succeed(watched)

	for _, tt := range []struct {
		cluster  *fsmtest.Cluster
		instance fsm.Instance
		isHung   bool
		want     string
	}{
		{cluster: deployed(fsm.Group{MaxSize: 3})},
		{cluster: deployed(fsm.Group{MaxSize: 3}), instance: fsm.Instance{Protection: &fsm.Protection{}}, want: "protected"},
		{cluster: deployed(fsm.Group{EveryNode: true}), want: "every node"},
		{cluster: watched, want: "watch"},
		{cluster: watched, isHung: true},
	} {
		g, _ := tt.cluster.State().Groups.Get("web")
		got := repair.Obstacle(tt.cluster.State(), g, &tt.instance, tt.isHung, tt.cluster.Now())
		if !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}
