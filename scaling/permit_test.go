package scaling_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
)

func TestPlacementPrefersNodesThatAllowTheImage(t *testing.T) {
	c := fsmtest.New()
	for name, images := range map[string][]string{"a": nil, "b": {"nginx"}} {
		c.Must(fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: 1, Drivers: []string{fsm.DriverDocker}, Allows: &fsm.NodeAllows{Images: images}}})
	}

	for image, want := range map[string][]string{"nginx": {"b", "b"}, "mistyped": {"a", "b"}} {
		placed := scaling.Place(scaling.NewFleet(c.State(), c.State().Time(), nil), &fsm.Group{Name: "web"}, &fsm.Template{Driver: fsm.DriverDocker, Image: image}, 2)
		if !slices.Equal(placed.Nodes, want) {
			t.Errorf("%s is placed on %v, want %v", image, placed.Nodes, want)
		}
	}

	large := &fsm.Template{Driver: fsm.DriverDocker, Image: "nginx", Resources: fsm.Resources{CPU: 1}}
	placed := scaling.Place(scaling.NewFleet(c.State(), c.State().Time(), nil), &fsm.Group{Name: "web"}, large, 1)
	if !strings.Contains(placed.Reason, "does not allow image nginx") {
		t.Errorf("the reason is %q", placed.Reason)
	}
}
