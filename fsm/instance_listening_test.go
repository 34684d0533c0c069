package fsm_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestListeningPortsAreValidAndBounded(t *testing.T) {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Node(fsm.Node{Name: "n1"})
	c.RunListening(fsm.Group{Name: "shop-db", Project: "shop", AllPorts: true}, "db", "n1")

	var many []int
	for port := range 200 {
		many = append(many, 200-port)
	}
	lowest := slices.Sorted(slices.Values(many))[:fsm.MaxListeningPorts]

	for k, step := range []struct{ reported, want *fsm.Listening }{
		{&fsm.Listening{Ports: []int{90, 0, 65536, 80, 90, -1}}, &fsm.Listening{Ports: []int{80, 90}}},
		{nil, &fsm.Listening{Ports: []int{80, 90}}},
		{&fsm.Listening{Ports: many}, &fsm.Listening{Ports: lowest}},
		{&fsm.Listening{Ports: []int{0}, Problem: "hidden"}, &fsm.Listening{Problem: "hidden"}},
		{&fsm.Listening{}, nil},
	} {
		c.ReportListening("db", step.reported)
		if i, _ := c.State().Instances.Get("db"); !reflect.DeepEqual(i.Listening, step.want) {
			t.Errorf("after report %d, the instance has %+v, want %+v", k, i.Listening, step.want)
		}
	}
}

func TestAllPortsNeedsAProject(t *testing.T) {
	g := inProject("", "mail").Group
	g.AllPorts = true
	if err := g.Validate(); fsm.KindOf(err) != fsm.Invalid {
		t.Errorf("a group without a project: %v", err)
	}
}
