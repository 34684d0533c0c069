package scaling_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// labelled is a node in zone a with a label disk.
func labelled(name, disk string) fsm.RegisterNode {
	c := node(name, "a", 16)
	c.Node.Labels = map[string]string{"disk": disk}
	return c
}

// wantNodes checks how many instances live on each node.
func (s *scene) wantNodes(want map[string]int) {
	s.t.Helper()
	got := map[string]int{}
	for _, i := range s.living() {
		got[i.Node]++
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.t.Errorf("instances by node: %v, want %v; %s", got, want, s.explain(0))
	}
}

func (s *scene) explains(text string) {
	s.t.Helper()
	if got := s.explain(0); !strings.Contains(got, text) {
		s.t.Errorf("the explanation is %q, want %q in it", got, text)
	}
}

func TestNodeLabelsMoveInstancesWithoutAGap(t *testing.T) {
	w := newWorld(t, 4, fsm.Update{})
	w.must(t, labelled("n4", "ssd"), labelled("n5", "ssd"), labelled("n6", "hdd"))

	w.change(func(g *fsm.Group) { g.NodeLabels = map[string]string{"disk": "ssd"} })
	w.run(30 * time.Second) // a tick fails if a plan leaves too few healthy
	w.wantNodes(map[string]int{"n4": 2, "n5": 2})

	w.must(t, labelled("n5", "hdd"))
	w.run(30 * time.Second)
	w.wantNodes(map[string]int{"n4": 4})
}

func TestMistypedNodeLabelStopsNothing(t *testing.T) {
	for _, u := range []fsm.Update{{}, noSurge} {
		w := newWorld(t, 3, u)
		w.change(func(g *fsm.Group) { g.NodeLabels = map[string]string{"disk": "sdd"} })
		w.run(10 * time.Second)
		w.explains("there are no nodes with label disk=sdd")

		w.deploy(good)
		w.run(10 * time.Second)
		w.serving(map[int]int{2: 3})
	}
}

func TestRunFirstFollowsNodeLabels(t *testing.T) {
	app := template("app", 0.1)
	app.Template.RunFirst = &fsm.RunSpec{Command: []string{fsm.SampleCommand}}
	g := group("web", 1, 1, 1)
	g.Group.NodeLabels = map[string]string{"disk": "ssd"}
	s := newScene(t, labelled("n4", "ssd"))
	s.must(t, app, g)

	if got := s.step(0).Groups[0].RunNodes; fmt.Sprint(got) != "[n4]" {
		t.Errorf("the run goes to %v, want n4", got)
	}
}
